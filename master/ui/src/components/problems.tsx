// Answers "is anything wrong?" for services, jobs, agents, masters, links, certificates and backups.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { StatusContext, useApi, useCluster } from "../api";
import { sentence } from "../format";
import type {
  BackupOverview,
  Deployment,
  Deployments,
  IngressOverview,
  JobSummary,
  Jobs,
  NetworkOverview,
  ServiceSummary,
  Services,
} from "../responses";
import { link, route } from "../router";
import type { Page } from "../types";
import { health, plural, problem, relevantDeployment, serviceLink } from "../workloads";
import { Badge, Card, Empty, Time, tone } from "./basics";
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

function ofService(service: ServiceSummary, deployments: Deployment[], now: number): Problem[] {
  const [found, deployment] = [problem(service, now), relevantDeployment(service, deployments)];
  if (!found) return [];
  // An outage after a completed rollback has another cause than the deployment.
  const explains = deployment && (service.deployment || service.state === "failed" || found.state === "update_failed");
  const detail = `${service.serving} of ${service.desired} serving. ${sentence(found.detail ?? "")}`;
  const shared = { state: found.state, name: service.id, detail };
  if (explains) return [{ ...shared, href: link(["deployments", deployment.id]), time: deployment.version, author: deployment.author }];
  return [{ ...shared, href: serviceLink(service.id) }];
}

function ofJob({ name, runs, suspended }: JobSummary): Problem[] {
  const run = runs.findLast((it) => it.state === "succeeded" || it.state === "failed");
  if (run?.state !== "failed" || suspended) return [];
  const detail = `Run ${run.number}: ${run.failed} of ${plural(run.size ?? run.count, "task")} failed`;
  return [{ state: "job_failed", name, href: link(["jobs", name], { run: run.number }), detail, time: run.endedAt }];
}

function ofIngress({ hosts, proxies }: IngressOverview): Problem[] {
  return [
    ...hosts.filter((it) => it.failure).map((it) => ({ state: "certificate_error", name: it.name, detail: it.failure })),
    ...proxies
      .filter((it) => it.problems.length)
      .map((it) => ({ state: "ingress_error", name: it.hostname, detail: it.problems.join("; ") })),
  ];
}

function ofNetwork(network?: NetworkOverview): Problem[] {
  return (network?.hosts ?? [])
    .filter((it) => !it.isSilent && it.problems.length)
    .map((it) => ({ state: "network_error", name: it.name, detail: it.problems.join("; ") }));
}

function ofBackups(backups?: BackupOverview): Problem[] {
  return (backups?.subjects ?? [])
    .filter((it) => it.isOverdue)
    .map((it) => ({ state: "backup_error", name: it.name, detail: it.failure ?? "Its latest backup is older than two intervals" }));
}

function useAgents(state: string): Problem[] {
  const agents = useCluster<Page<{ agent_id: string; hostname: string }>>("agents", { state, limit: PROBLEMS_MAX }).data?.items ?? [];
  return agents.map((it) => ({
    state,
    name: it.hostname,
    href: link(["agents", it.agent_id]),
    detail: "The agent is out of contact with the masters",
  }));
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
      <span>{detail}</span>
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
  const ingress = useApi<IngressOverview>("ingress", {}, !status?.read_only).data;
  const network = useApi<NetworkOverview>("network", {}, !status?.read_only).data;
  const backups = useApi<BackupOverview>("backups", {}, !status?.read_only).data;
  const unhealthy = useCluster<{ agents: object[] }>("unhealthy-agents").data?.agents.length;
  const agents = [...useAgents("UNREACHABLE"), ...useAgents("DISCONNECTED"), ...useAgents("RECOVERED")];
  const error = services.error ?? jobs.error ?? deployments.error;
  if (!services.data || !jobs.data || !deployments.data)
    return error ? <p class="notice warn">Cannot check services and jobs: {error.message}</p> : <Empty>Loading…</Empty>;
  const [all, known] = [services.data.services, deployments.data.deployments];
  const masters = members
    .filter((it) => tone(it.state) === "bad")
    .map((it) => ({ state: it.state, name: it.address, detail: "The master does not serve" }));
  const problems = [
    ...all.flatMap((it) => ofService(it, known, now)),
    ...jobs.data.jobs.flatMap(ofJob),
    ...agents,
    ...(at ? [] : [...masters, ...(ingress ? ofIngress(ingress) : []), ...ofNetwork(network), ...ofBackups(backups)]),
  ];
  const rank = ({ state }: Problem): number => (state === "down" ? 0 : tone(state) === "bad" ? 1 : 2);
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
    const isSure = !error && !unhealthy && (at || status?.leader || status?.read_only);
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
