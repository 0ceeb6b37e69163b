// The job table.
import type { VNode } from "preact";
import { ActionLink, useMay } from "../components/action";
import { Badge, Time } from "../components/basics";
import { paged, useNow, useWorkloads } from "../components/builtin";
import { Dependencies, RunTimeline } from "../components/runs";
import { type Column, Table } from "../components/table";
import type { JobSummary, Jobs as JobsResponse } from "../responses";
import { link } from "../router";

export function trigger({ schedule, timeZone, parents }: JobSummary): string {
  return schedule ? `${schedule} ${timeZone ?? ""}` : parents.length ? `After ${parents.join(", ")}` : "Manual";
}

/** Chronos's states, which the master reports, call a job that waits to retry queued. */
export function jobState({ state, runs }: JobSummary): string {
  return state === "queued" && runs.some((it) => it.state === "retrying") ? "retrying" : state;
}

function lastResult({ runs }: JobSummary): VNode | undefined {
  const run = runs.findLast((it) => it.endedAt);
  return run && <Badge state={run.state} />;
}

export const JOB_COLUMNS: Column<JobSummary>[] = [
  [
    "name",
    "Job",
    (it) => (
      <a class="name" href={link(["jobs", it.name])}>
        {it.name}
      </a>
    ),
  ],
  ["last", "Last run", lastResult],
  ["state", "State", (it) => <Badge state={jobState(it)} />],
  ["next", "Next run", (it) => it.next && <Time value={it.next} />],
  ["trigger", "Trigger", trigger, "wide"],
];

export function Jobs(): VNode {
  const [result, may] = [useWorkloads<JobsResponse>("jobs"), useMay()];
  const [jobs, now] = [result.data?.jobs ?? [], useNow(result.data?.time)];
  const page = paged(
    result,
    (it) => it.jobs,
    (it) => it.name,
  );
  return (
    <>
      <Table result={page} columns={JOB_COLUMNS} empty="No jobs.">
        <div class="end">{may("define", "") && <ActionLink href={link(["create", "job"])}>Create</ActionLink>}</div>
      </Table>
      {jobs.length > 0 && <RunTimeline jobs={page.data?.items ?? []} now={now} />}
      {jobs.length > 0 && <Dependencies jobs={jobs} />}
    </>
  );
}
