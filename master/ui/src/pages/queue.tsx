// The queue: the instances and runs that wait, in order, with their reasons and expected starts.
import type { VNode } from "preact";
import { Badge, prose, Time } from "../components/basics";
import { paged, useNow, useWorkloads } from "../components/builtin";
import { type Column, Table } from "../components/table";
import { duration, megabytes, number } from "../format";
import type { Queue as QueueResponse, QueueEntry } from "../responses";
import { link } from "../router";
import { plural, serviceLink } from "../workloads";

function work({ position, kind, name, run, gang, replacement }: QueueEntry): VNode {
  return (
    <>
      <span class="muted">{position}.</span>{" "}
      <a class="name" href={kind === "job" ? link(["jobs", name], { run }) : serviceLink(name)}>
        {name}
      </a>
      <div class="muted">
        {[kind === "job" ? `Run ${run}` : "Service", gang && "gang", replacement && "replacement"].filter(Boolean).join(", ")}
      </div>
    </>
  );
}

function needs({ tasks, resources: { cpus, mem, gpus }, timeLimit }: QueueEntry): VNode {
  return (
    <>
      {number(tasks)} × {number(cpus)} CPUs, {megabytes(mem)}
      {gpus > 0 && `, ${plural(gpus, "GPU")}`}
      {timeLimit && <div class="muted">for at most {duration(timeLimit * 1000)}</div>}
    </>
  );
}

function reason({ reason, heldOn }: QueueEntry): VNode {
  return (
    <>
      {prose(reason)}
      {heldOn.length > 0 && <div class="muted">Capacity is held for it on {heldOn.join(", ")}</div>}
    </>
  );
}

export function Queue(): VNode {
  const result = useWorkloads<QueueResponse>("queue");
  const [now, { total = 0, entries = [] } = {}] = [useNow(result.data?.time), result.data];
  const start = ({ expectedStart, cause }: QueueEntry): VNode =>
    expectedStart ? <Time value={expectedStart} /> : <span class="muted">{cause === "starting" ? "Starting now" : "Start unknown"}</span>;
  const columns: Column<QueueEntry>[] = [
    ["name", "Work", work],
    ["cause", "Cause", (it) => <Badge state={it.cause} />],
    ["start", "Expected start", start],
    ["since", "Waiting", (it) => `for ${duration(Math.max(0, now - Date.parse(it.since)))}`],
    ["needs", "Needs", needs],
    ["priority", "Priority", (it) => `${it.priority}${it.role === "*" ? "" : ` in ${it.role}`}`],
    ["reason", "Reason", reason, "wide"],
  ];
  return (
    <Table
      result={paged(
        result,
        (it) => it.entries,
        (it) => it.name,
      )}
      columns={columns}
      empty="Nothing is waiting."
    >
      {total > entries.length && (
        <span class="end muted">
          The first {entries.length} of {number(total)} entries
        </span>
      )}
    </Table>
  );
}
