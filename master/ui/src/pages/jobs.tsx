// The job table and the job page.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { request, StatusContext } from "../api";
import { Action } from "../components/action";
import { Badge, Card, Header, Load, Properties, Tabs, Time } from "../components/basics";
import { Definition, DefinitionField, Field, paged, useWorkloads } from "../components/builtin";
import { Dependencies, RunTimeline } from "../components/runs";
import { type Column, Rows, Table } from "../components/table";
import { duration, sentence } from "../format";
import { encode, here, link, route } from "../router";
import type { JobSummary, Run } from "../types";
import { Events } from "./history";

/** The route that takes Chronos's document. */
const DOCUMENTS = "chronos/jobs";

interface Attempt {
  index: number;
  attempt: number;
  taskId: string;
  host: string | null;
  state: string | null;
  message: string | null;
  retryAt: string | null;
}

interface Skip {
  first: string;
  count: number;
  cause: string;
}

interface Job extends JobSummary {
  definition: object;
  definedAt: string;
  author: string | null;
  time?: number;
  frameworkId: string;
  nextRuns: string[];
  reason?: string;
  skips: Skip[];
  runs: (Run & { tasks: Attempt[] })[];
}

function trigger({ schedule, timeZone, parents }: JobSummary): string {
  return schedule ? `${schedule} ${timeZone ?? ""}` : parents.length ? `After ${parents.join(", ")}` : "Manual";
}

function lastResult({ runs }: JobSummary): VNode | undefined {
  const run = runs.filter((it) => it.endedAt).at(-1);
  return run && <Badge state={run.state} />;
}

const COLUMNS: Column<JobSummary>[] = [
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
  ["state", "State", (it) => <Badge state={it.state} />],
  ["next", "Next run", (it) => it.next && <Time value={it.next} />],
  ["trigger", "Trigger", trigger, "wide"],
];

async function create(names: string[], form: Record<string, string>): Promise<void> {
  const { name, command, image, schedule, zone, parents, count, cpus, mem } = form;
  if (names.includes(name)) throw new Error(`Job “${name}” exists already.`);
  const after = parents.split(",").map((it) => it.trim());
  const timing = { schedule, scheduleTimeZone: schedule ? zone : null, parents: after.filter(Boolean) };
  const container = image ? { image } : null;
  await request("PUT", DOCUMENTS, { name, command, ...timing, cpus, mem, disk: 0, container, mesolith: { count } });
  location.assign(link(["jobs", name]));
}

/** Returns the time of a past state, or else the present. */
function useNow(time?: number): number {
  const status = useContext(StatusContext);
  return time ?? status?.now ?? Date.now();
}

export function Jobs(): VNode {
  const result = useWorkloads<{ jobs: JobSummary[] }>("jobs");
  const [jobs, now] = [result.data?.jobs ?? [], useNow(result.data?.time)];
  const page = paged(
    result,
    (it) => it.jobs,
    (it) => it.name,
  );
  return (
    <>
      <Table result={page} columns={COLUMNS} empty="No jobs.">
        <div class="end">
          <Action
            label="Create"
            subject="a job"
            run={(form) =>
              create(
                jobs.map((it) => it.name),
                form,
              )
            }
          >
            <Field name="name" label="Name" required />
            <Field name="command" label="Command" />
            <Field name="image" label="Image (optional)" />
            <Field name="schedule" label="Schedule: cron or ISO 8601 (optional)" placeholder="30 2 * * *" />
            <Field name="zone" label="Time zone" defaultValue={Intl.DateTimeFormat().resolvedOptions().timeZone} />
            <Field name="parents" label="Run after these jobs, separated by commas (optional)" />
            <Field name="count" label="Tasks per run" type="number" defaultValue="1" required />
            <Field name="cpus" label="CPUs" type="number" defaultValue="0.1" required />
            <Field name="mem" label="Memory (MB)" type="number" defaultValue="128" required />
          </Action>
        </div>
      </Table>
      {jobs.length > 0 && <RunTimeline jobs={page.data?.items ?? []} now={now} />}
      {jobs.length > 0 && <Dependencies jobs={jobs} />}
    </>
  );
}

function Actions({ job }: { job: Job }): VNode {
  const [{ name }, path] = [job, `jobs/${encodeURIComponent(job.name)}`];
  const remove = async (): Promise<void> => {
    await request("DELETE", path);
    location.assign(link(["jobs"]));
  };
  return (
    <>
      <Action label="Start" subject={name} run={(form) => request("POST", `${path}/start${encode({ arguments: form.arguments })}`)}>
        <Field name="arguments" label="Text to append to the command (optional)" />
      </Action>
      {job.runs.some((it) => !it.endedAt) && (
        <Action label="Stop" subject={name} run={() => request("POST", `${path}/stop`)}>
          <p>All active runs are cancelled.</p>
        </Action>
      )}
      <Action
        label={job.suspended ? "Resume" : "Suspend"}
        subject={name}
        run={() => request("POST", `${path}/${job.suspended ? "resume" : "suspend"}`)}
      >
        <p>A suspended job starts only manually, and does not make up for its scheduled times.</p>
      </Action>
      <Action label="Edit" subject={name} run={async (form) => request("PUT", DOCUMENTS, JSON.parse(form.definition))}>
        <DefinitionField definition={job.definition} />
      </Action>
      <Action label="Remove" subject={name} danger run={remove}>
        <p>Active runs are cancelled, and the history is deleted.</p>
      </Action>
    </>
  );
}

const RUNS: Column<Run>[] = [
  ["number", "Run", (it) => <a href={here({ run: it.number })}>Run {it.number}</a>],
  ["state", "State", (it) => <Badge state={it.state} />],
  ["due", "Due", (it) => <Time value={it.due} />],
  ["cause", "Cause", (it) => sentence(it.cause)],
  ["took", "Duration", (it) => it.startedAt && it.endedAt && duration(Date.parse(it.endedAt) - Date.parse(it.startedAt))],
  ["tasks", "Tasks", (it) => `${it.succeeded} of ${it.count} succeeded, ${it.failed} failed`],
];

const SKIPS: Column<Skip>[] = [
  ["first", "From", (it) => <Time value={it.first} />],
  ["count", "Times", (it) => it.count, "numeric"],
  ["cause", "Cause", (it) => (it.cause === "overlap" ? "An earlier run was active" : "No master was leading"), "wide"],
];

function Runs({ job }: { job: Job }): VNode {
  const run = job.runs.find((it) => String(it.number) === route().query.run) ?? job.runs.at(-1);
  const tasks: Column<Attempt>[] = [
    [
      "task",
      "Task and logs",
      (it) => <a href={link(["tasks", job.frameworkId, it.taskId])}>{`Index ${it.index}, attempt ${it.attempt + 1}`}</a>,
    ],
    ["state", "State", (it) => it.state && <Badge state={it.state} />],
    ["host", "Agent", (it) => it.host],
    ["retry", "Retry", (it) => it.retryAt && <Time value={it.retryAt} />],
    ["message", "Message", (it) => it.message, "wide"],
  ];
  return (
    <div class="stack">
      <RunTimeline jobs={[job]} now={useNow(job.time)} />
      {run && (
        <>
          <Card name={`Tasks of run ${run.number}`}>
            <Rows columns={tasks} rows={run.tasks} empty="No task has been launched." />
          </Card>
          <Card name="Runs">
            <Rows columns={RUNS} rows={[...job.runs].reverse()} empty="" />
          </Card>
        </>
      )}
      {job.skips.length > 0 && (
        <Card name="Skipped times">
          <Rows columns={SKIPS} rows={[...job.skips].reverse()} empty="" />
        </Card>
      )}
    </div>
  );
}

export function JobPage({ name }: { name: string }): VNode {
  return (
    <Load result={useWorkloads<Job>("jobs", name)}>
      {(job) => (
        <div class="stack">
          <Header parent="jobs" name={job.name} state={job.state}>
            <Actions job={job} />
          </Header>
          {job.reason && <p class="notice warn">{sentence(job.reason)}</p>}
          <Properties
            items={{
              Trigger: trigger(job),
              "Next runs": job.nextRuns.join(", "),
              Runs: `${job.successes} succeeded, ${job.errors} failed, ${job.missed + job.overlaps} skipped`,
              Changed: (
                <>
                  <Time value={job.definedAt} />
                  {job.author && ` by ${job.author}`}
                </>
              ),
            }}
          />
          <Tabs
            tabs={[
              ["runs", "Runs", <Runs job={job} />],
              ["definition", "Definition", <Definition definition={job.definition} />],
              ["events", "Events", <Events filter={{ job: job.name }} />],
            ]}
          />
        </div>
      )}
    </Load>
  );
}
