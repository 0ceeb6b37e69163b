// The page of a job.
import type { VNode } from "preact";
import { ActionLink, useMay } from "../components/action";
import { Badge, Card, Header, Load, Properties, prose, Tabs, Time } from "../components/basics";
import { Definition, useNow, useWorkloads } from "../components/builtin";
import { Former, Incidents } from "../components/incidents";
import { Change, type Request, type AnyStart } from "../components/change";
import { Editor } from "../components/editor";
import { Field, type Form } from "../components/form";
import { parametersOf, RunView } from "../components/run";
import { RunTimeline } from "../components/runs";
import { type Column, Rows } from "../components/table";
import { Usage } from "../components/usage";
import { duration, number, sentence } from "../format";
import type { Job, Run, Skip } from "../responses";
import { here, link, type Params, route } from "../router";
import { commandOf } from "../workloads";
import { Events } from "./history";
import { jobState, trigger } from "./jobs";

function Actions({ job }: { job: Job }): VNode | null {
  const { name, definedAt, suspended } = job;
  const change = (method: string, verb: string, params?: Params, body?: object): Request => ({
    method,
    path: `jobs/${encodeURIComponent(name)}${verb}`,
    params: { ifVersion: `${name}@${definedAt}`, ...params },
    body,
  });
  const declared = Object.entries(job.spec.parameters ?? {});
  const fields = declared.length ? (
    declared.map(([key, value]) => <Field key={key} name={key} label={key} defaultValue={value ?? ""} required={value === null} />)
  ) : (
    <Field name="arguments" label="Text to append to the command (optional)" />
  );
  const start = (form: Form): Request =>
    declared.length ? change("POST", "/start", {}, { parameters: form }) : change("POST", "/start", form);
  if (!job.mayChange) return null;
  return (
    <>
      <Change
        label="Start"
        subject={name}
        fields={fields}
        build={start}
        done={({ run }: AnyStart) => location.assign(link(["jobs", name], { run }))}
      >
        <p>A run is queued with the current definition.</p>
      </Change>
      {job.runs.some((it) => !it.endedAt) && (
        <Change label="Stop" subject={name} build={() => change("POST", "/stop", { ifVersion: null })}>
          <p>All running and queued runs are cancelled.</p>
        </Change>
      )}
      <Change label={suspended ? "Resume" : "Suspend"} subject={name} build={() => change("POST", suspended ? "/resume" : "/suspend")}>
        <p>A suspended job starts only manually, and does not make up for its scheduled times.</p>
      </Change>
      <ActionLink href={here({ edit: 1 })}>Edit</ActionLink>
      <Change label="Remove" subject={name} danger build={() => change("DELETE", "")} done={() => location.assign(link(["jobs"]))}>
        <p>Active runs are cancelled, and the history is deleted.</p>
      </Change>
    </>
  );
}

const RUNS: Column<Run>[] = [
  ["number", "Run", (it) => <a href={link(route().path, { run: it.number })}>Run {it.number}</a>],
  ["state", "State", (it) => <Badge state={it.state} />],
  ["due", "Due", (it) => <Time value={it.due} />],
  ["cause", "Cause", (it) => (it.repeats ? `Repeats run ${it.repeats}` : sentence(it.cause))],
  ["took", "Duration", (it) => it.startedAt && it.endedAt && duration(Date.parse(it.endedAt) - Date.parse(it.startedAt))],
  ["tasks", "Tasks", (it) => `${number(it.succeeded)} of ${number(it.size ?? it.count)} succeeded, ${number(it.failed)} failed`],
  ["parameters", "Parameters", parametersOf, "wide"],
];

const SKIPS: Column<Skip>[] = [
  ["first", "From", (it) => <Time value={it.first} />],
  ["count", "Times", (it) => it.count, "numeric"],
  ["cause", "Cause", (it) => (it.cause === "overlap" ? "An earlier run was active" : "No master was leading"), "wide"],
];

function Runs({ job }: { job: Job & { time?: number } }): VNode {
  const run = Number(route().query.run) || (job.runs.findLast((it) => it.startedAt) ?? job.runs[0])?.number;
  return (
    <div class="stack">
      <RunTimeline jobs={[job]} now={useNow(job.time)} />
      {run && <RunView key={run} job={job.name} number={run} mayChange={job.mayChange} />}
      {job.runs.length > 0 && (
        <Card name="Runs">
          <Rows columns={RUNS} rows={job.runs.toReversed()} empty="" />
        </Card>
      )}
      {job.skips.length > 0 && (
        <Card name="Skipped times">
          <Rows columns={SKIPS} rows={job.skips.toReversed()} empty="" />
        </Card>
      )}
    </div>
  );
}

function View({ job }: { job: Job }): VNode {
  const [may, [container]] = [useMay(), job.template.containers];
  return (
    <div class="stack">
      <Header parent="jobs" name={job.name} state={jobState(job)}>
        <Actions job={job} />
      </Header>
      {job.reason && (
        <p class="notice warn">
          {prose(job.reason)}. <a href={link(["queue"])}>View the queue</a>
        </p>
      )}
      <Properties
        items={{
          Trigger: trigger(job),
          // A zone's name can follow the offset.
          "Next runs":
            job.nextRuns.length > 0 &&
            job.nextRuns.map((it) => (
              <div key={it} title={it}>
                <Time value={it.replace(/\[.*/, "")} />
              </div>
            )),
          Runs: `${job.successes} succeeded, ${job.errors} failed, ${job.missed + job.overlaps} skipped${job.queued ? `, ${job.queued} queued` : ""}`,
          Changed: (
            <>
              <Time value={job.definedAt} />
              {job.author && ` by ${job.author}`}
            </>
          ),
          Image: container?.image?.name,
          Command: container && commandOf(container) && <code class="clamp">{commandOf(container)}</code>,
        }}
      />
      <Tabs
        tabs={[
          ["runs", "Runs", <Runs job={job} />],
          ["usage", "Usage", <Usage name={job.name} />],
          ["definition", "Definition", <Definition of={job} />],
          ["incidents", "Incidents", may("audit") && <Incidents name={job.name} />],
          ["events", "Events", may("audit") && <Events filter={{ job: job.name }} />],
        ]}
      />
    </div>
  );
}

export function JobPage({ name }: { name: string }): VNode {
  const [result, { edit, at }] = [useWorkloads<Job>("jobs", name), route().query];
  if (edit && !at) return <Editor kind="job" name={name} result={result} />;
  if (result.error?.status === 404) return <Former name={name} error={result.error.message} />;
  return <Load result={result}>{(job) => <View job={job} />}</Load>;
}
