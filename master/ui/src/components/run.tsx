// One run of a job: its attempts, with the log of one attempt.
import type { VNode } from "preact";
import { number as count } from "../format";
import { here, route } from "../router";
import type { Run } from "../types";
import { Badge, Card, Chips, Properties, Time } from "./basics";
import { Tail } from "./logs";
import { type Column, Rows } from "./table";

interface Attempt {
  index: number;
  attempt: number;
  taskId: string;
  host: string | null;
  state: string | null;
  message: string | null;
  retryAt: string | null;
  endedAt: string | null;
}

export interface Detail extends Run {
  failedIndexes?: string;
  tasks: Attempt[];
}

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
  ["message", "Message", (it) => it.message, "wide"],
];

export function RunView({ run, framework }: { run: Detail; framework: string }): VNode {
  const [{ task, at }, { tasks }] = [route().query, run];
  const shown = tasks.find((it) => it.taskId === task) ?? tasks.findLast((it) => /FAILED|ERROR/.test(it.state ?? "")) ?? tasks.at(-1);
  const items = {
    Tasks: `${count(run.succeeded)} of ${count(run.size ?? run.count)} succeeded`,
    "Failed indexes": run.failedIndexes && <code class="clamp">{run.failedIndexes}</code>,
    Parameters: parametersOf(run),
  };
  return (
    <Card name={`Run ${run.number}`} aside={<Badge state={run.state} />}>
      <Properties items={items} />
      {shown && (
        <>
          <header>
            <h3>Log of {label(shown).toLowerCase()}</h3>
          </header>
          <Tail
            key={shown.taskId + shown.state}
            framework={framework}
            task={shown.taskId}
            at={shown.endedAt ?? at}
            follows={shown.state === "TASK_RUNNING"}
          />
        </>
      )}
      <Rows columns={COLUMNS} rows={tasks} empty="No task has been launched." isList />
    </Card>
  );
}
