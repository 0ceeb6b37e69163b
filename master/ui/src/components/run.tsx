// One run of a job: its parameters, failed indexes and attempts, with the log of one attempt.
import type { VNode } from "preact";
import { useCluster } from "../api";
import { number as count } from "../format";
import type { Attempt, Attempts as AttemptsResponse, Run, RunDetail } from "../responses";
import { here, link, route, update } from "../router";
import { Badge, Card, Chips, Load, Properties, prose, Time } from "./basics";
import { Change } from "./change";
import { Tail } from "./logs";
import { Choice, type Column, Rows, Search } from "./table";

const ATTEMPTS_MAX = 50;

export function parametersOf({ parameters = {} }: Run): VNode | false {
  const pairs = Object.entries(parameters).map(([name, value]) => `${name}=${value}`);
  return pairs.length > 0 && <Chips separator={"\0"} text={pairs.join("\0")} />;
}

const label = ({ index, attempt }: Attempt): string => `Index ${index}, attempt ${attempt + 1}`;

const COLUMNS: Column<Attempt>[] = [
  ["task", "Log", (it) => <a href={here({ task: it.taskId })}>{label(it)}</a>],
  ["state", "State", (it) => it.state && <Badge state={it.state} />],
  ["host", "Agent", (it) => it.host],
  ["retry", "Retry", (it) => it.retryAt && <Time value={it.retryAt} />],
  ["message", "Message", (it) => prose(it.message), "wide"],
];

function Attempts({ path, run }: { path: string; run: RunDetail }): VNode {
  const { outcome, index, cursor, task } = route().query;
  const result = useCluster<AttemptsResponse>(`workloads/${path}/attempts`, {
    index,
    from: cursor,
    failed: outcome && "true",
  });
  const all = result.data?.attempts ?? [];
  // A page ends with a whole index.
  const cut = all.findIndex((it, i) => i >= ATTEMPTS_MAX && it.index !== all[i - 1].index);
  const [attempts, next] = cut < 0 ? [all, result.data?.next] : [all.slice(0, cut), all[cut].index];
  const shown = all.find((it) => it.taskId === task) ?? all.findLast((it) => /FAILED|ERROR/.test(it.state ?? "")) ?? all.at(-1);
  return (
    <>
      {run.count > 1 && (
        <header>
          <Search name="index" label="Index" />
          <Choice name="outcome" values={["failed"]} />
        </header>
      )}
      <Load result={result}>
        {() => (
          <Rows columns={COLUMNS} rows={attempts} empty={outcome || index ? "No attempt matches." : "No task has been launched."} />
        )}
      </Load>
      {(cursor || !!next) && (
        <footer>
          <div class="end">
            <button disabled={!cursor} onClick={() => update({ cursor: null })}>
              First
            </button>
            <button disabled={!next} onClick={() => update({ cursor: next })}>
              Next
            </button>
          </div>
        </footer>
      )}
      {shown && (
        <>
          <header>
            <h3>Log of {label(shown).toLowerCase()}</h3>
          </header>
          <Tail
            key={shown.taskId + shown.state}
            framework={run.frameworkId ?? ""}
            task={shown.taskId}
            at={shown.endedAt ?? route().query.at}
            follows={shown.state === "TASK_RUNNING"}
          />
        </>
      )}
    </>
  );
}

export function RunView({ job, number, mayChange }: { job: string; number: number; mayChange: boolean }): VNode {
  const path = `runs/${encodeURIComponent(job)}/${number}`;
  const [result, subject] = [useCluster<RunDetail>(`workloads/${path}`), `run ${number} of ${job}`];
  const actions = (run: RunDetail): VNode => (
    <>
      <Badge state={run.state} />
      {mayChange && !run.endedAt && (
        <Change label="Stop this run" subject={subject} build={() => ({ method: "POST", path: `${path}/stop` })}>
          <p>Its tasks are killed, and its remaining indexes do not start.</p>
        </Change>
      )}
      {mayChange && run.endedAt && run.state !== "succeeded" && (
        <Change
          label="Repeat"
          subject={subject}
          build={() => ({ method: "POST", path: `${path}/repeat` })}
          done={({ run }) => location.assign(link(["jobs", job], { run }))}
        >
          <p>A new run executes the indexes that did not succeed, with this run's definition and parameters.</p>
        </Change>
      )}
    </>
  );
  return (
    <Load result={result}>
      {(run) => {
        const items = {
          Tasks: `${count(run.succeeded)} of ${count(run.size ?? run.count)} succeeded`,
          "Failed indexes": run.failedIndexes && <code class="clamp">{run.failedIndexes}</code>,
          Parameters: parametersOf(run),
          Repeats: run.repeats && <a href={link(["jobs", job], { run: run.repeats })}>Run {run.repeats}</a>,
          "Pipeline round":
            run.cause === "parents" &&
            Object.entries(run.round ?? {})
              .map(([root, it]) => `run ${it} of ${root}`)
              .join(", "),
          Waiting: prose(run.reason),
        };
        return (
          <Card name={`Run ${number}`} aside={actions(run)}>
            <Properties items={items} />
            <Attempts path={path} run={run} />
          </Card>
        );
      }}
    </Load>
  );
}
