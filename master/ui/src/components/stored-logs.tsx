// The Logs tab: the stored lines of some services, or their requests. The agents search them.
import type { VNode } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { type ApiError, POLL_MS, send, StatusContext } from "../api";
import type { LogPage, LogStream } from "../responses";
import { here, link, route } from "../router";
import { shortName } from "../workloads";
import { Empty } from "./basics";
import { LINES_MAX, LogView, SandboxLogs, type ShownLine, useTasks } from "./logs";
import { Search } from "./table";

const TAIL_LINES = 1000;
const SOURCES: [id: string, label: string, streams: LogStream[]][] = [
  ["", "Output", []],
  ["requests", "Requests", ["access", "error"]],
  ["errors", "Failed requests", ["error"]],
];

interface Scope {
  prefix: string;
  services: string[];
  /** The id of a namespace's framework, whose workload `services` then has. */
  framework?: string;
  /** The time of the selected moment. */
  time?: number;
}

type Line = ShownLine & { task: string; stream: string };

interface Followed {
  lines?: Line[];
  page?: LogPage;
  /** Whether the search ended before the oldest line. */
  isCut?: boolean;
  /** Describes the older lines that no host has any more. */
  gaps?: string[];
  error?: ApiError;
}

function linesOf({ entries }: LogPage): Line[] {
  return entries.flatMap(({ time, stream, task, workload, text }) => {
    const line = { time: time / 1000, name: task ? shortName(task) : workload, isError: stream === "stderr" || stream === "error" };
    const texts = text.split(/\r?\n/).slice(-LINES_MAX - 1, -1);
    return texts.map((text) => ({ ...line, task, stream, text }));
  });
}

function gapsOf(page: LogPage): string[] {
  const lines = linesOf(page);
  const start = lines.length < TAIL_LINES ? 0 : (lines[0]?.time ?? 0) * 1000;
  const hosts = (times: Record<string, number>): string[] => Object.entries(times).flatMap(([host, time]) => (time > start ? [host] : []));
  return [
    ...hosts(page.deletedUntil).map((it) => `Retention has deleted older lines on ${it}.`),
    ...hosts(page.removedHosts).map((it) => `${it} was removed, with any lines that it had.`),
  ];
}

/** Reads the last lines of a query, and then follows it unless it has an end. */
function useLines(query: { workloads: string[]; streams?: LogStream[]; grep?: string; until?: number }): Followed {
  const [state, setState] = useState<Followed>({});
  useEffect(() => {
    let [known, timer, isStopped]: [Followed, number, boolean] = [{}, 0, false];
    const read = async (cursor?: string): Promise<Followed> => {
      const body = JSON.stringify({ ...query, tail: TAIL_LINES, cursor });
      const response = await send("./api/logs", { method: "POST", headers: { "Content-Type": "application/json" }, body });
      const page: LogPage = await response.json();
      // Starts again from the end rather than fall behind.
      if (cursor && (page.hasMore || page.missedBytes)) return read();
      const { lines = [], isCut = page.isCut, gaps = gapsOf(page) } = cursor ? known : {};
      return { lines: [...lines, ...linesOf(page)].slice(-LINES_MAX), page, isCut, gaps };
    };
    const round = async (): Promise<void> => {
      if (!document.hidden) known = await read(known.page?.cursor).catch((error: ApiError) => ({ ...known, error }));
      if (isStopped) return;
      setState(known);
      const isFinal = known.error ? [400, 401, 403].includes(known.error.status) : query.until && known.page;
      if (!isFinal) timer = setTimeout(round, POLL_MS);
    };
    setState(known);
    round();
    return () => {
      isStopped = true;
      clearTimeout(timer);
    };
  }, [JSON.stringify(query)]);
  return state;
}

function Lines({ time, ...scope }: Scope): VNode {
  const { search, source, at } = route().query;
  const { lines, page, isCut, gaps = [], error } = useLines({
    workloads: scope.services,
    streams: SOURCES.find(([id]) => id === source)?.[2],
    grep: search ? `(?i)${search.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&")}` : undefined,
    until: at && time ? time * 1000 + 999 : undefined,
  });
  const listed = new Map(useTasks(scope.prefix, scope.services, "", scope.framework).tasks.map((it) => [it.task_id, it.framework_id]));
  const linked = lines?.map((it) => {
    const framework = listed.get(it.task);
    return { ...it, href: framework && link(["tasks", framework, it.task], { tab: it.stream }) };
  });
  // The ACLs may allow only the sandboxes of some users.
  if ((error?.status === 401 || error?.status === 403) && !source) return <SandboxLogs {...scope} />;
  const notices = Object.entries(page?.failures ?? {}).map(([host, cause]) => `Cannot read the logs on ${host}: ${cause}`);
  if (error) notices.push(error.message);
  if (isCut) notices.push("Older lines were not read. The command mesolith logs reads them all.");
  const empty = search ? `No line matches “${search}”.` : source ? "No such requests." : "No stored output.";
  return (
    <>
      <LogView lines={linked} notices={[...notices, ...gaps]} empty={empty} />
      <footer>
        The last {TAIL_LINES.toLocaleString("en")} {search && "matching "}lines{at && " before that moment"}, also of replaced instances. A
        red edge marks {source ? "failures" : "stderr"}.
      </footer>
      {!!page?.unstoredTasks.length && <SandboxLogs {...scope} only={page.unstoredTasks} />}
    </>
  );
}

export function Logs(props: Scope): VNode {
  const readOnly = useContext(StatusContext)?.read_only;
  return (
    <section class="card">
      <header>
        <Search label="Search the logs" />
        <div class="segments" role="group" aria-label="Source">
          {SOURCES.slice(0, props.framework ? 1 : undefined).map(([id, label]) => (
            <a key={id} href={here({ source: id })} aria-current={id === (route().query.source ?? "")}>
              {label}
            </a>
          ))}
        </div>
      </header>
      {readOnly ? <Empty>A journal copy has no logs.</Empty> : <Lines {...props} />}
    </section>
  );
}
