// The page of a deployment: its outcome, its change, the log of its failed task, and its course from the journal.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Result, useApi } from "../api";
import { useMay } from "../components/action";
import { Badge, Card, Empty, Header, Load, Properties, prose, Time } from "../components/basics";
import { useNow, useWorkloads } from "../components/builtin";
import { Tail } from "../components/logs";
import { Differences } from "../components/plan";
import { Course, type History, type Sample, type Step, Steps } from "../components/rollout";
import { DeploymentActions, RollBackFailure } from "../components/steering";
import { duration } from "../format";
import type { Deployment, DeploymentProgress, Service } from "../responses";
import { link, route } from "../router";
import { commandOf, deploymentName, explanation, plural, serviceLink, shortName } from "../workloads";
import { ServiceCount, states } from "./services";

/** Each costs requests for its state. */
const SERVICES_MAX = 10;
const INSTANCES_MAX = 12;

const servicePath = (id: string): string => `workloads/services${id}`;

/** Reads a deployment as it is now or, once the master no longer retains it, as it was at the selected moment. */
function useDeployment(id: string, history?: string): Result<DeploymentProgress & { history?: History }> {
  const [[isGone, setGone], [hasEnded, setEnded]] = [useState(false), useState(false)];
  const at = isGone ? route().query.at : undefined;
  const result = useApi<DeploymentProgress & { history?: History }>(`workloads/deployments/${encodeURIComponent(id)}`, { history, at }, !hasEnded);
  const { data, error } = result;
  useEffect(() => setGone(isGone || error?.status === 404), [error]);
  useEffect(() => setEnded(!!data && (data.history ? data.history.hasEnded : data.state !== "running")), [data]);
  return result;
}

/** Describes the time in which a service had no serving instance. The samples end with the deployment, and an outage may not. */
function Outage({ samples, end, version, now }: { samples: Sample[]; end?: number; version: string; now: number }): VNode {
  const last = samples[samples.length - 1];
  const isOpen = !last.old && !last.new;
  const current = useApi<Service>(isOpen && end !== undefined ? servicePath(last.service) : "", {}, true).data;
  const isDown = isOpen && (end === undefined || (current?.version === version && current.desired > 0 && !current.serving));
  const until = isDown ? now : (end ?? now);
  const time = duration(samples.reduce((sum, it, i) => sum + (it.old + it.new ? 0 : (samples[i + 1]?.time ?? until) - it.time), 0));
  if (isDown) return <div>{`${last.service} is still down, and has had no serving instance for ${time}`}</div>;
  if (isOpen) return <div>{`${last.service} had no serving instance for ${time} of the deployment, and was still down at its end`}</div>;
  return <div>{`${last.service} had no serving instance for ${time}`}</div>;
}

/** Says what clients noticed: the fewest instances that served, and for how long a service that had served had none. */
function impact({ samples, hasEnded, steps }: History, { actions, version }: Deployment, now: number): VNode | string | undefined {
  const end = hasEnded ? (steps.at(-1)?.time ?? now) : undefined;
  const stopped = actions.filter((it) => it.action === "stop").map((it) => it.service);
  const services = [...new Set(samples.map((it) => it.service))].map((id) => samples.filter((it) => it.service === id));
  const served = services.filter(([first]) => first.old + first.new > 0 && !stopped.includes(first.service));
  const outages = served
    .filter((own) => own.some((it) => !it.old && !it.new))
    .map((own) => <Outage key={own[0].service} samples={own} end={end} version={version} now={now} />);
  if (outages.length) return <>{outages}</>;
  if (served.length !== 1) return served.length ? "Every service that was serving kept at least one instance" : undefined;
  return `At least ${plural(Math.min(...served[0].map((it) => it.old + it.new)), "instance")} served throughout`;
}

function Verdict({ deployment, history }: { deployment: DeploymentProgress; history?: History }): VNode | null {
  const { state, cause, successor, pending } = deployment;
  const rollback = history?.steps.findLast((it) => it.deployment === successor)?.kind;
  const next = (text: string): VNode | null => (successor ? <a href={link(["deployments", successor])}>{text}</a> : null);
  if (state === "failed") {
    const outcome = { succeeded: "and was rolled back", rollback: "and is being rolled back", failed: "and so did its rollback" }[
      rollback ?? ""
    ];
    return (
      <div class="notice bad">
        <p>
          <b>The deployment failed{successor ? outcome && `, ${outcome}` : ", and was not rolled back"}.</b> {next("View the rollback")}
        </p>
        <p>{cause}</p>
      </div>
    );
  }
  if (state === "rolled-back") return <p class="notice warn">It was rolled back on request. {next("View the rollback")}</p>;
  if (state === "superseded") return <p class="notice warn">A later change superseded it. {next("View that deployment")}</p>;
  const waits = pending.filter(explanation).slice(0, SERVICES_MAX);
  return waits.length ? <p class="notice warn lines">{waits.map((it) => `${it.id}: ${explanation(it)}`).join("\n")}</p> : null;
}

/** Shows what a deployment changed in a service, from the state just after its start. */
function Change({
  action: { service: id, action },
  version,
  at,
}: {
  action: Deployment["actions"][0];
  version: string;
  at?: number;
}): VNode {
  const result = useApi<Service>(servicePath(id), { at }, false);
  const describe = ({ versions, template, desired }: Service): VNode => {
    const own = versions.find((it) => it.version === version);
    if (own?.changes?.length) return <Differences changes={own.changes} />;
    if (action !== "start")
      return <p class="muted">{own?.restarted ? "Restarted with the same definition." : "No field that can be listed here differs."}</p>;
    const [container] = template.containers;
    const fields = Object.entries({ instances: desired, image: container.image?.name, command: commandOf(container) });
    return <Differences changes={fields.filter(([, to]) => to).map(([path, to]) => ({ path, from: null, to }))} />;
  };
  return (
    <section>
      <p>
        <a class="name" href={serviceLink(id)}>
          {id}
        </a>{" "}
        <span class="muted">{{ start: "created", stop: "removed" }[action as string]}</span>
      </p>
      {action !== "stop" && <Load result={result}>{describe}</Load>}
    </section>
  );
}

function FailedTask({ step, count }: { step: Step; count: number }): VNode {
  const { data, error } = useApi<Service>(servicePath(step.service ?? ""), {}, false);
  const past = useApi<Service>(servicePath(step.service ?? ""), { at: error ? step.index : null }, false);
  const [framework, [task]] = [(data ?? past.data)?.frameworkId, step.taskIds];
  return (
    <Card
      name={step.kind === "task-failed" ? "Log of the failed task" : "Log of the unhealthy task"}
      aside={count > 1 && `${count} tasks failed`}
    >
      <p class="lead">
        <b>{prose(step.message)}</b>{" "}
        <span class="muted">
          {shortName(task)} on {step.host} at <Time value={step.time} />
        </span>
      </p>
      {framework ? (
        <Tail key={task} framework={framework} task={task} at={step.index} />
      ) : (
        <Empty>{past.error?.message ?? "Loading…"}</Empty>
      )}
    </Card>
  );
}

/** Shows a service as it is at the selected moment. */
function Moment({ id }: { id: string }): VNode {
  const result = useWorkloads<Service>("services", ...id.split("/").filter(Boolean));
  return (
    <Load result={result} missing={`${id} does not exist at this moment.`}>
      {(service) => (
        <section class="snapshot">
          <p class="chips">
            <a class="name" href={serviceLink(id)}>
              {id}
            </a>
            {states(service).map((it) => it && <Badge key={it} state={it} />)}
          </p>
          <ServiceCount service={service} />
          {explanation(service) && <p class="muted">{prose(explanation(service))}</p>}
          <ul>
            {service.instances.slice(0, INSTANCES_MAX).map(({ id, state, host, tasks: [task] }) => (
              <li key={id}>
                {task ? <a href={link(["tasks", service.frameworkId ?? "", task.id])}>{shortName(id)}</a> : shortName(id)}
                <span class="muted">{host}</span>
                <Badge state={state} />
              </li>
            ))}
            {service.instances.length > INSTANCES_MAX && <li class="muted">and {service.instances.length - INSTANCES_MAX} more</li>}
          </ul>
        </section>
      )}
    </Load>
  );
}

/** Finds the selected task's failure, or else the one that explains the outcome best. */
function culprit({ steps }: History, { state }: Deployment): Step | undefined {
  const failures = steps.filter((it) => (it.kind === "task-failed" || it.kind === "unhealthy") && it.taskIds.length);
  const own = failures.filter((it) => it.isNew);
  // A crash loop would replace the latest one while it is being read.
  const usual = state === "running" ? own[0] : (own.findLast((it) => it.kind === "task-failed") ?? own.at(-1));
  return failures.findLast((it) => it.taskIds[0] === route().query.task) ?? usual;
}

function View({ deployment, course }: { deployment: DeploymentProgress; course: Result<{ history?: History }> }): VNode {
  const { id, author, version, endedAt, state, actions, rollbackOf, currentStep, totalSteps } = deployment;
  const [may, now, history, { at }] = [useMay(), useNow(), course.data?.history, route().query];
  const failure = history && culprit(history, deployment);
  const cursor = at ? (/^\d+$/.test(at) ? history?.steps.findLast((it) => it.index <= Number(at))?.time : Date.parse(at)) : undefined;
  const shown = actions
    .toSorted((a, b) => Number(b.service === failure?.service) - Number(a.service === failure?.service))
    .slice(0, SERVICES_MAX);
  const rest = actions.length > SERVICES_MAX && <footer>and {plural(actions.length - SERVICES_MAX, "more service")}</footer>;
  return (
    <div class="stack">
      <Header parent="deployments" name={deploymentName(deployment)} state={state}>
        {state === "running" && actions.every((it) => may("define", it.service)) && (
          <DeploymentActions deployment={deployment} hasCanaries={deployment.pending.some((it) => it.state === "canary")} />
        )}
        {state === "failed" && !deployment.successor && actions.length > 0 && actions.every((it) => may("define", it.service)) && (
          <RollBackFailure deployment={deployment} />
        )}
      </Header>
      <Verdict deployment={deployment} history={history} />
      <Properties
        items={{
          Author: author ?? (rollbackOf ? "The scheduler" : "No principal"),
          Started: <Time value={version} />,
          Duration: duration(Math.max(0, (endedAt ? Date.parse(endedAt) : now) - Date.parse(version))),
          Step: state !== "succeeded" && totalSteps > 1 && `${currentStep} of ${totalSteps}`,
          Reverses: rollbackOf && <a href={link(["deployments", rollbackOf])}>The earlier deployment</a>,
          Availability: history && !history.isTruncated && history.start !== null && impact(history, deployment, now),
        }}
      />
      <div class="halves">
        {failure && <FailedTask step={failure} count={history.steps.filter((it) => it.kind === "task-failed").length} />}
        <Card name="What changed">
          <div class="plan padded">
            {(history || course.error) &&
              shown.map((it) => <Change key={it.service} action={it} version={version} at={history?.start ?? undefined} />)}
          </div>
          {rest}
        </Card>
      </div>
      <Load result={course}>
        {() =>
          history && (
            <div class="stack">
              <Course history={history} now={now} cursor={cursor} />
              <div class="split moments">
                <Steps history={history} id={id} />
                <Card name={at ? "At the selected moment" : "Now"} aside={cursor && <Time value={cursor} />}>
                  {shown.map((it) => (
                    <Moment key={it.service} id={it.service} />
                  ))}
                  {rest}
                </Card>
              </div>
            </div>
          )
        }
      </Load>
    </div>
  );
}

export function DeploymentPage({ id }: { id: string }): VNode {
  // The outcome does not wait for the replay, and does not depend on the journal's retention.
  const [result, course] = [useDeployment(id), useDeployment(id, "true")];
  const missing = "This deployment does not exist, or is no longer among the latest 1,000. Select a moment shortly after it to view it.";
  return (
    <Load result={result} missing={missing}>
      {(deployment) => <View deployment={deployment} course={course} />}
    </Load>
  );
}
