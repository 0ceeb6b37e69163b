// Answers "is anything wrong?" with the current conditions.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { StatusContext, useCluster } from "../api";
import type { Condition, Conditions, Deployment, Deployments, JobSummary, Jobs, ServiceSummary, Services } from "../responses";
import { link, route } from "../router";
import { health, plural, problem, relevantDeployment, serviceLink } from "../workloads";
import { Badge, Card, Empty, prose, Time, tone } from "./basics";
import { useWorkloads } from "./builtin";

const PROBLEMS_MAX = 20;

interface Problem {
  state: string;
  name: string;
  href?: string;
  detail?: string | null;
  time?: string | null;
  author?: string | null;
}

interface Props {
  now: number;
  members: { address: string; state: string }[];
}

interface Workloads {
  services: ServiceSummary[];
  deployments: Deployment[];
  jobs: JobSummary[];
}

/** Links a condition to the page that explains it. */
function ofCondition({ code, kind, object, cause, start }: Condition, { services, deployments, jobs }: Workloads): Problem {
  const shared = { state: code.replaceAll("-", "_"), name: object, detail: cause, time: start };
  if (code.startsWith("backup")) return { ...shared, href: link(["backups"]) };
  if (kind === "host" || kind === "framework") return { ...shared, href: link(["incidents"], { name: object }) };
  if (kind === "job") {
    const run = jobs.find((job) => job.name === object)?.runs.findLast((run) => run.state === "failed");
    return { ...shared, href: link(["jobs", object], { run: run?.number }) };
  }
  const service = kind === "service" && services.find((service) => service.id === object);
  if (!service) return shared;
  // An outage after a completed rollback has another cause than the deployment.
  const isOfUpdate = service.deployment || service.state === "failed" || code.startsWith("update-");
  const deployment = isOfUpdate && relevantDeployment(service, deployments);
  if (!deployment) return { ...shared, href: serviceLink(object) };
  return { ...shared, href: link(["deployments", deployment.id]), time: deployment.version, author: deployment.author };
}

/** Points out canaries and recent restarts, which are no conditions because the service works. */
function noticesOf(service: ServiceSummary, now: number): Problem[] {
  const found = problem(service, now);
  if (found?.state !== "canary" && found?.state !== "restarted") return [];
  const href = service.deployment ? link(["deployments", service.deployment]) : serviceLink(service.id);
  return [{ state: found.state, name: service.id, href, detail: found.detail }];
}

function Row({ state, name, href, detail, time, author }: Problem): VNode {
  return (
    <li>
      <Badge state={state} />
      {href ? (
        <a class="name" href={href}>
          {name}
        </a>
      ) : (
        <b>{name}</b>
      )}
      <span>{prose(detail)}</span>
      <span class="muted">
        {time && <Time value={time} />}
        {author && ` by ${author}`}
      </span>
    </li>
  );
}

function Checked({ now, members }: Props): VNode {
  const [status, { at }] = [useContext(StatusContext), route().query];
  const services = useWorkloads<Services>("services");
  const deployments = useWorkloads<Deployments>("deployments");
  const jobs = useWorkloads<Jobs>("jobs");
  const conditions = useCluster<Conditions>("conditions");
  const error = conditions.error ?? services.error ?? jobs.error ?? deployments.error;
  if (!conditions.data || !services.data || !jobs.data || !deployments.data)
    return error ? <p class="notice warn">Cannot check for problems: {error.message}</p> : <Empty>Loading…</Empty>;
  const [all, current] = [services.data.services, conditions.data.conditions];
  const workloads = { services: all, deployments: deployments.data.deployments, jobs: jobs.data.jobs };
  // Without a leader, nothing reports the masters.
  const masters = members
    .filter((member) => !at && tone(member.state) === "bad" && !current.some(({ object }) => object === member.address))
    .map((member) => ({ state: member.state, name: member.address, detail: "The master does not serve" }));
  const notices = all.flatMap((service) => noticesOf(service, now));
  const problems = [...current.map((condition) => ofCondition(condition, workloads)), ...masters, ...notices];
  const rank = ({ state }: Problem): number => (state === "service_down" ? 0 : tone(state) === "bad" ? 1 : 2);
  const counts = (
    <>
      <a href={link(["services"])}>
        {all.filter((it) => ["healthy", "completed"].includes(health(it))).length} of {plural(all.length, "service")} healthy
      </a>
      {" · "}
      <a href={link(["jobs"])}>{plural(jobs.data.jobs.length, "job")}</a>
    </>
  );
  if (!problems.length) {
    const isSure = !error && (at || status?.leader || status?.read_only);
    return (
      <p class={isSure ? "notice good" : "notice"}>
        {isSure && <b>Nothing needs attention.</b>} {counts}
      </p>
    );
  }
  return (
    <Card name={`Needs attention (${problems.length})`} aside={counts}>
      <ul class="problems">
        {problems
          .sort((a, b) => rank(a) - rank(b))
          .slice(0, PROBLEMS_MAX)
          .map((it) => (
            <Row key={it.state + it.name} {...it} />
          ))}
      </ul>
      {problems.length > PROBLEMS_MAX && <footer>and {problems.length - PROBLEMS_MAX} more</footer>}
    </Card>
  );
}

export function Problems(props: Props): VNode | null {
  const status = useContext(StatusContext);
  // Reading services would make the browser ask for a password on a page that needs none.
  if (status?.may === null)
    return (
      <p class="notice">
        Open <a href={link(["services"])}>Services</a> and authenticate to see their problems here.
      </p>
    );
  return status ? <Checked {...props} /> : null;
}
