// Shows what a change would do, and the fields that differ between two definitions.
import type { VNode } from "preact";
import type { FieldChange, JobChange, JobChanges, OperationPlan, Plan, PlannedService, ReleasePlan, Victim } from "../responses";
import { plural } from "../workloads";
import { prose, Time } from "./basics";

/** The response to a dry run. */
export type AnyPlan = Partial<Plan & JobChanges & OperationPlan & ReleasePlan>;

const ACTIONS: Record<string, string> = { start: "Create", scale: "Change", restart: "Change", stop: "Remove" };
const JOB_ACTIONS: Record<string, string> = { created: "Create", updated: "Change", unchanged: "Unchanged" };

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === "object" && value !== null;

/** Lists the fields that differ, with paths as the master writes them. */
export function differences(from: unknown, to: unknown, path = ""): FieldChange[] {
  if (!isObject(from) || !isObject(to) || Array.isArray(from) !== Array.isArray(to))
    return JSON.stringify(from ?? null) === JSON.stringify(to ?? null) ? [] : [{ path, from: from ?? null, to: to ?? null }];
  const keys = [...new Set([...Object.keys(from), ...Object.keys(to)])];
  return keys.flatMap((key) => differences(from[key], to[key], Array.isArray(from) ? `${path}(${key})` : `${path}/${key}`));
}

export function Differences({ changes }: { changes: FieldChange[] }): VNode {
  const text = (value: unknown): string => (typeof value === "string" && value ? value : JSON.stringify(value));
  return (
    <dl class="differences">
      {changes.map(({ path, from, to }) => (
        <div key={path}>
          <dt>{path.replace(/^\//, "")}</dt>
          <dd>
            {from !== null && <del>{text(from)}</del>}
            {to !== null && <ins>{text(to)}</ins>}
          </dd>
        </div>
      ))}
    </dl>
  );
}

function Warnings({ texts, tone = "warn" }: { texts: (string | false | null | undefined)[]; tone?: string }): VNode {
  return (
    <>
      {texts.map(
        (it) =>
          it && (
            <p key={it} class={`notice ${tone}`}>
              {prose(it)}
            </p>
          ),
      )}
    </>
  );
}

function evictions(victims: Victim[] = []): string | false {
  return victims.length > 0 && `it evicts ${victims.map((it) => `${it.taskId} (role ${it.role})`).join(", ")}`;
}

function ServicePlan({ service }: { service: PlannedService }): VNode {
  const { id, action, changes, desired, stops, launches, fitting, reason } = service;
  const first = [launches > 0 && `launches ${launches}`, stops > 0 && `stops ${stops}`].filter(Boolean).join(" and ");
  return (
    <section>
      <p>
        <b>{id}</b> <span class={`badge ${action === "stop" ? "bad" : "info"}`}>{ACTIONS[action] ?? action}</span>
      </p>
      {changes.length > 0 && <Differences changes={changes} />}
      {action !== "stop" && (
        <p class="muted">
          It will have {plural(desired, "instance")}.{first && ` The first step ${first}.`}
          {launches > 0 && fitting === launches && " There is capacity for that."}
        </p>
      )}
      <Warnings texts={[reason && `${fitting} of ${launches} fit now: ${reason}`, evictions(service.evicts), ...service.warnings]} />
      <Warnings tone="bad" texts={[service.destroysVolumes && "its persistent volumes are destroyed"]} />
    </section>
  );
}

function JobPlan({ job }: { job: JobChange }): VNode {
  const { name, action, nextRuns, warnings = [] } = job;
  const [launches, fitting, evicts] = [job.launches ?? 0, job.fitting ?? 0, job.evicts ?? []];
  return (
    <section>
      <p>
        <b>{name}</b> <span class="badge info">{JOB_ACTIONS[action] ?? action}</span>
      </p>
      {nextRuns.length > 0 && (
        <p class="muted">
          Next run: <Time value={nextRuns[0]} />
        </p>
      )}
      <Warnings texts={[fitting < launches && `${fitting} of ${plural(launches, "task")} fit now`, evictions(evicts), ...warnings]} />
    </section>
  );
}

export function PlanView({ plan }: { plan: AnyPlan }): VNode {
  const { services = [], jobs = [], ignoredFields = [], effects = [], restores, snapshotAt } = plan;
  return (
    <div class="plan">
      {restores && (
        <p>
          The application returns to <b>release {restores}</b>.{!snapshotAt && " Its volumes keep their current data."}
        </p>
      )}
      {snapshotAt && (
        <p>
          The snapshot is of <Time value={snapshotAt} />.
        </p>
      )}
      {effects.map(({ text, disruptive }) => (
        <p key={text} class={disruptive ? "notice warn" : undefined}>
          {prose(`${text}.`)}
        </p>
      ))}
      <Warnings tone="bad" texts={ignoredFields.map((it) => `the unknown field ${it} has no effect; check its spelling`)} />
      {services.map((it) => (
        <ServicePlan key={it.id} service={it} />
      ))}
      {jobs.map((it) => (
        <JobPlan key={it.name} job={it} />
      ))}
    </div>
  );
}
