// The view of merged lines, and output from sandboxes: that of several tasks, and the last lines of one.
import type { VNode } from "preact";
import { useContext, useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { ApiError, get, POLL_MS, StatusContext, useCluster } from "../api";
import { link, type Params, route } from "../router";
import type { Page, Task } from "../types";
import { ownerOf, plural, shortName } from "../workloads";
import { Ansi, PALETTE, withoutAnsi } from "./ansi";
import { Empty, Load, Time } from "./basics";

const STREAMS = ["stdout", "stderr"];
/** The most that one poll reads of one file. */
const READ_BYTES_MAX = 48 * 1024;
export const LINES_MAX = 5000;
const TAIL_LINES = 40;
const ACTIVE_TASKS_MAX = 10;
const FAILED_TASKS_MAX = 3;
const UNAVAILABLE =
  "The log is unavailable. The task never started, its sandbox was garbage-collected, or its agent is no longer registered.";

/** Reads what a file has after `offset`, or only the end of that. */
async function readFrom(owner: Params, path: string, offset: number): Promise<{ text: string; size: number; isCut: boolean }> {
  const { offset: size } = await get<{ offset: number }>("files/read", { ...owner, path, offset: -1 });
  // A shorter file was rotated.
  const wanted = size < offset ? 0 : offset;
  const start = Math.max(wanted, size - READ_BYTES_MAX);
  if (start === size) return { text: "", size, isCut: false };
  const { data } = await get<{ data: string }>("files/read", { ...owner, path, offset: start, length: size - start });
  return { text: start > wanted ? data.slice(data.indexOf("\n") + 1) : data, size, isCut: start > wanted };
}

/** Lists the newest tasks of some services in one phase. All their ids start with `prefix`. With the id of a `framework`, lists its tasks. */
export function useTasks(
  prefix: string,
  services: string[],
  phase: string,
  framework?: string,
): { tasks: Task[]; result: ReturnType<typeof useCluster<Page<Task>>> } {
  const result = useCluster<Page<Task>>("tasks", { search: prefix, framework_id: framework, phase, sort: "-launched", limit: 200 });
  return { result, tasks: result.data?.items.filter((it) => framework || services.includes(ownerOf(it.task_id).service ?? "")) ?? [] };
}

interface Line {
  task: Task;
  stream: string;
  text: string;
  /** Whether its newline has not been written yet. */
  isOpen: boolean;
}

/** Follows the output of tasks, in the order in which it is read. */
function useLines(tasks: Task[]): { lines?: Line[]; errors: string[] } {
  const [state, setState] = useState<{ lines?: Line[]; errors: string[] }>({ errors: [] });
  const latest = useRef(tasks);
  latest.current = tasks;
  useEffect(() => {
    const files = new Map<string, { size: number; isFinal: boolean; last?: Line }>();
    const { at } = route().query;
    let [lines, timer, isStopped]: [Line[], number, boolean] = [[], 0, false];
    const poll = async (task: Task, stream: string): Promise<Line[]> => {
      const key = `${task.task_id}/${stream}`;
      const file = files.get(key) ?? { size: 0, isFinal: false };
      if (file.isFinal) return [];
      const { text, size, isCut } = await readFrom({ framework_id: task.framework_id, task_id: task.task_id, at }, stream, file.size);
      const parts = text ? text.split(/(?<=\n)/) : [];
      const added = parts.map((it) => ({ task, stream, text: it.replace(/\r?\n$/, ""), isOpen: !it.endsWith("\n") }));
      if (isCut) added.unshift({ task, stream, text: "[earlier output is in the task's sandbox]", isOpen: false });
      else if (file.last?.isOpen && added.length && file.last.text.length < READ_BYTES_MAX)
        Object.assign(file.last, { isOpen: added[0].isOpen, text: file.last.text + added.shift()?.text });
      files.set(key, { size, isFinal: task.phase !== "active", last: added.at(-1) ?? file.last });
      return added;
    };
    const round = async (): Promise<void> => {
      const errors = new Set<string>();
      const report = (task: Task, error: ApiError): Line[] => {
        if (error.status !== 404) errors.add(`Cannot read the log of ${shortName(task.task_id)}: ${error.message}`);
        else if (task.state === "TASK_RUNNING") errors.add(`${shortName(task.task_id)}: ${UNAVAILABLE}`);
        return [];
      };
      if (!document.hidden) {
        const polls = latest.current.flatMap((task) => STREAMS.map((it) => poll(task, it).catch((error) => report(task, error))));
        lines = [...lines, ...(await Promise.all(polls)).flat()].slice(-LINES_MAX);
        if (!isStopped) setState({ lines, errors: [...errors] });
      }
      if (!isStopped) timer = setTimeout(round, POLL_MS);
    };
    round();
    return () => {
      isStopped = true;
      clearTimeout(timer);
    };
  }, []);
  return state;
}

export interface ShownLine {
  name: string;
  href?: string;
  time?: number;
  isError: boolean;
  text: string;
}

/** Shows lines with a color for each instance, and stays at their end. */
export function LogView({ lines, notices, empty }: { lines?: ShownLine[]; notices: string[]; empty: string }): VNode {
  const [view, atEnd, colors] = [useRef<HTMLPreElement>(null), useRef(true), useRef(new Map<string, string>()).current];
  useLayoutEffect(() => (atEnd.current ? view.current?.scrollTo(0, view.current.scrollHeight) : undefined));
  const color = (id: string): string => colors.get(id) ?? (colors.set(id, PALETTE[2 + (colors.size % 5)]), color(id));
  return (
    <>
      {notices.map((it) => (
        <p key={it} class="notice warn">
          {it}
        </p>
      ))}
      {lines?.length ? (
        <pre
          class="log merged"
          ref={view}
          tabIndex={0}
          onScroll={({ currentTarget: it }) => (atEnd.current = it.scrollHeight - it.scrollTop - it.clientHeight < 20)}
        >
          {lines.map(({ name, href, time, isError, text }, i) => (
            <div key={i} class={isError ? "stderr" : "stdout"}>
              {time && <Time value={time} />}
              {time && " "}
              <a style={{ color: color(name) }} href={href}>
                {name}
              </a>{" "}
              <Ansi text={text} />
            </div>
          ))}
        </pre>
      ) : (
        (lines || !notices.length) && <Empty>{lines ? empty : "Loading…"}</Empty>
      )}
    </>
  );
}

function Lines({ tasks, omitted }: { tasks: Task[]; omitted: number }): VNode {
  const { lines, errors } = useLines(tasks);
  const { search = "" } = route().query;
  const shown = lines
    ?.filter((it) => withoutAnsi(it.text).toLowerCase().includes(search.toLowerCase()))
    .map(({ task, stream, text }) => {
      const href = link(["tasks", task.framework_id, task.task_id], { tab: stream });
      return { name: shortName(task.task_id), href, isError: stream === "stderr", text };
    });
  return (
    <>
      <LogView lines={shown} notices={errors} empty={search ? `No recent line matches “${search}”.` : "No output yet."} />
      <footer>
        The last {READ_BYTES_MAX / 1024} KiB of each file in the sandboxes of {plural(tasks.length, "task")}
        {omitted > 0 && `, without ${omitted} older ones`}.
      </footer>
    </>
  );
}

/** Shows the files of the running tasks of some services and of those that failed last, if their lines are not stored. */
export function SandboxLogs({ prefix, services, only }: { prefix: string; services: string[]; only?: string[] }): VNode {
  const [active, failed] = [useTasks(prefix, services, "active"), useTasks(prefix, services, "failed")];
  const [running, ended] = [active, failed].map(({ tasks }) => tasks.filter((it) => only?.includes(it.task_id) ?? true));
  const tasks = [...running.slice(0, ACTIVE_TASKS_MAX), ...ended.slice(0, FAILED_TASKS_MAX)].sort((a, b) => a.launched - b.launched);
  const content = (): VNode => <Lines key={route().query.at} tasks={tasks} omitted={running.length - ACTIVE_TASKS_MAX} />;
  return <Load result={active.result}>{() => <Load result={failed.result}>{content}</Load>}</Load>;
}

/** Shows the last lines of a task's output. The master finds a task that it no longer retains in the state at `at`. */
export function Tail({
  framework,
  task,
  at,
  follows,
}: {
  framework: string;
  task: string;
  at?: string | number;
  follows?: boolean;
}): VNode {
  const [state, setState] = useState<{ texts?: string[]; error?: ApiError; isPast?: boolean }>({});
  const readOnly = useContext(StatusContext)?.read_only;
  useEffect(() => {
    if (readOnly) return;
    let [timer, isStopped] = [0, false];
    const read = async (at?: string | number): Promise<typeof state> => {
      const files = await Promise.all(STREAMS.map((it) => readFrom({ framework_id: framework, task_id: task, at }, it, 0)));
      return { texts: files.map((it) => it.text.trimEnd().split("\n").slice(-TAIL_LINES).join("\n")), isPast: !!at };
    };
    const load = async (): Promise<void> => {
      const next = await read()
        .catch((error: ApiError) => (error.status === 404 && at ? read(at) : Promise.reject(error)))
        .catch((error: ApiError): typeof state => ({ error }));
      if (isStopped) return;
      setState(next);
      if (follows || (next.error && ![401, 403, 404].includes(next.error.status))) timer = setTimeout(load, POLL_MS);
    };
    load();
    return () => {
      isStopped = true;
      clearTimeout(timer);
    };
  }, [framework, task]);
  const { texts, error, isPast } = state;
  const page = (tab: string): string => link(["tasks", framework, task], { tab, at: isPast ? at : null });
  if (readOnly) return <Empty>A journal copy has no sandbox files.</Empty>;
  return (
    <Load result={{ data: texts, error, loading: false }} missing={UNAVAILABLE}>
      {(texts) => (
        <>
          {texts.every((it) => !it) && <Empty>The task wrote no output.</Empty>}
          {texts.map((text, i) => text && <Stream key={i} name={STREAMS[i]} text={text} />).reverse()}
          <footer>
            <a href={page("stderr")}>All of stderr</a>·<a href={page("stdout")}>All of stdout</a>·
            <a href={page("")}>Task {shortName(task)}</a>
          </footer>
        </>
      )}
    </Load>
  );
}

function Stream({ name, text }: { name: string; text: string }): VNode {
  const view = useRef<HTMLPreElement>(null);
  useLayoutEffect(() => view.current?.scrollTo(0, view.current.scrollHeight), [text]);
  return (
    <div class="tail">
      <small>{name}</small>
      <pre class="log" ref={view} tabIndex={0}>
        <Ansi text={text} />
      </pre>
    </div>
  );
}
