// The page of a service.
import type { VNode } from "preact";
import { useIsLive, useMay } from "../components/action";
import { Badge, Card, Header, Load, Properties, prose, Tabs, Time } from "../components/basics";
import { Definition, useNow, useWorkloads } from "../components/builtin";
import { Former, Incidents } from "../components/incidents";
import { Editor } from "../components/editor";
import { Failover } from "../components/failover";
import { Traffic } from "../components/ingress";
import { Tail, useTasks } from "../components/logs";
import { Logs } from "../components/stored-logs";
import { Differences } from "../components/plan";
import { addresses, HostPort } from "../components/reach";
import { DeployVersion, ServiceActions } from "../components/steering";
import { AGENT, type Column, Rows } from "../components/table";
import { Terminal } from "../components/terminal";
import { Usage } from "../components/usage";
import { megabytes, number, title } from "../format";
import type { Instance, Service, Version } from "../responses";
import { link, route } from "../router";
import type { Task } from "../types";
import { applicationLink, commandOf, explanation, groupOf, health, problem, relevantDeployment, shortName, taskPrefix } from "../workloads";
import { Events } from "./history";
import { ServiceCount, states } from "./services";

/** The number of instances that the page lists. The task table has all of them. */
const INSTANCES_MAX = 500;
const FAILURES_MAX = 5;

const scope = ({ id }: Service): { prefix: string; services: string[] } => ({ prefix: `${taskPrefix(id)}.instance-`, services: [id] });

function Instances({ service }: { service: Service }): VNode {
  const { frameworkId, instances, template } = service;
  const hasHostPorts = typeof template.network !== "object" || !("cluster" in template.network);
  const tasks = ({ id, tasks }: Instance): VNode[] | string =>
    tasks.length
      ? tasks.map((it) => (
          <div key={it.id}>
            <a href={link(["tasks", frameworkId ?? "", it.id])}>{shortName(it.id)}</a>
          </div>
        ))
      : shortName(id);
  const version = (it: Instance): string =>
    it.outdated ? "Earlier version" : service.state === "canary" ? "Canary" : service.deployment ? "New version" : "";
  const ports = ({ host, ports }: Instance): VNode[] =>
    ports.filter(Boolean).map((it) => (
      <div key={it}>
        <HostPort host={host} port={it} />
      </div>
    ));
  const columns: Column<Instance>[] = [
    ["id", "Instance", tasks],
    ["state", "State", (it) => <Badge state={it.state} />],
    ["host", "Agent", (it) => <a href={link(["agents", it.agentId])}>{it.host}</a>],
    ...(hasHostPorts && instances.some((it) => it.ports.length) ? [["ports", "Address", ports] as Column<Instance>] : []),
    ["launched", "Launched", (it) => <Time value={it.launchedAt} />],
    ["detail", "Detail", (it) => [version(it), it.tasks.find(({ cause }) => cause)?.cause].filter(Boolean).join(". "), "wide"],
  ];
  return (
    <Card name="Instances" aside={instances.length > INSTANCES_MAX && `The first ${INSTANCES_MAX}`}>
      <Rows columns={columns} rows={instances.slice(0, INSTANCES_MAX)} empty="No instances." />
    </Card>
  );
}

const FAILURES: Column<Task>[] = [
  ["task", "Log", (it) => <a href={link(["tasks", it.framework_id, it.task_id], { tab: "stderr" })}>{shortName(it.task_id)}</a>],
  ["time", "Failed", (it) => <Time value={it.updated} />],
  AGENT,
  ["message", "Reason", (it) => prose(it.message) ?? title(it.reason ?? it.state), "wide"],
];

function Facts({ service }: { service: Service }): VNode {
  const { id, template, deployment, updated, desired, versions } = service;
  const total = (name: "cpus" | "mem"): number => template.containers.reduce((sum, it) => sum + (it.resources?.[name] ?? 0), 0);
  const command = template.containers.length === 1 && commandOf(template.containers[0]);
  const latest = service.deployments.find((it) => it.version === service.version);
  return (
    <Properties
      items={{
        Instances: <ServiceCount service={service} />,
        "Last autoscaling": service.lastScaling,
        Failover: service.failover.length > 0 && <Failover outlooks={service.failover} />,
        Updated: deployment && `${updated} of ${desired}`,
        Application: groupOf(id) && <a href={applicationLink(groupOf(id))}>{groupOf(id)}</a>,
        "Reach it at": addresses(service),
        Image: template.containers.flatMap((it) => it.image?.name ?? []).join(", "),
        "Per instance": `${number(total("cpus"))} CPUs, ${megabytes(total("mem"))}`,
        Role: service.role !== "*" && service.role,
        Changed: (
          <>
            {latest ? (
              <a href={link(["deployments", latest.id])}>
                <Time value={service.version} />
              </a>
            ) : (
              <Time value={service.version} />
            )}
            {versions[0]?.author && ` by ${versions[0].author}`}
          </>
        ),
        Command: command && <code class="clamp">{command}</code>,
      }}
    />
  );
}

function Overview({ service, now }: { service: Service; now: number }): VNode {
  const { prefix, services } = scope(service);
  const [{ tasks: failed, result }, isLive, { lastFailure }] = [useTasks(prefix, services, "failed"), useIsLive(), service];
  // All workloads share the master's list of completed tasks.
  const isDisplaced = result.data && !failed.length && lastFailure?.version === service.version;
  return (
    <div class="stack">
      <Facts service={service} />
      {lastFailure && (problem(service, now) || isDisplaced) && (
        <Card name="Log of the last failed task" aside={<Time value={lastFailure.timestamp} />}>
          <p class="lead">
            {prose(lastFailure.message)} <span class="muted">on {lastFailure.host}</span>
          </p>
          <Tail framework={service.frameworkId ?? ""} task={lastFailure.taskId} at={lastFailure.timestamp} />
        </Card>
      )}
      {isLive && service.template.routes && <Traffic services={services} />}
      <Instances service={service} />
      <Usage name={service.id} />
      {failed.length > 0 && (
        <Card name="Recent failures">
          <Rows columns={FAILURES} rows={failed.slice(0, FAILURES_MAX)} empty="" />
        </Card>
      )}
    </div>
  );
}

function Versions({ service }: { service: Service }): VNode {
  const deployment = ({ version }: Version): Service["deployments"][0] | undefined =>
    service.deployments.find((it) => it.version === version);
  const outcome = (version: Version): VNode | undefined => {
    const own = deployment(version);
    return (
      own && (
        <a href={link(["deployments", own.id])}>
          <Badge state={own.state === "running" && service.state === "canary" ? "canary" : own.state} />
        </a>
      )
    );
  };
  const describe = (it: Version): VNode => (
    <>
      {[deployment(it)?.rollbackOf && "Rollback", it.restarted && it.changes && "Restart", !it.changes && "The oldest retained version"]
        .filter(Boolean)
        .join(", ")}
      <Differences changes={it.changes ?? []} />
    </>
  );
  const action = (it: Version): VNode => (
    <div class="end">
      {it.version === service.version ? "Current" : service.mayChange && <DeployVersion service={service} version={it} />}
    </div>
  );
  const columns: Column<Version>[] = [
    ["version", "Version", (it) => <Time value={it.version} />],
    ["state", "Deployment", outcome],
    ["author", "By", (it) => it.author],
    ["changes", "Changes from the version before", describe, "wide"],
    ["action", "Action", action],
  ];
  return (
    <Card name="Versions">
      <Rows columns={columns} rows={service.versions} empty="" />
    </Card>
  );
}

function Notice({ service }: { service: Service }): VNode | null {
  const [text, deployment] = [explanation(service), relevantDeployment(service, service.deployments)];
  if (!text && !deployment) return null;
  const tone = health(service) === "down" || deployment?.state === "failed" ? "bad" : text ? "warn" : "info";
  return (
    <p class={`notice ${tone}`}>
      {prose((text ?? "a deployment is running").replace(/\.?$/, "."))}{" "}
      {deployment && <a href={link(["deployments", deployment.id])}>View the deployment</a>}
    </p>
  );
}

function View({ service }: { service: Service & { time?: number } }): VNode {
  const [may, isLive, now] = [useMay(), useIsLive(), useNow(service.time)];
  const { id } = service;
  return (
    <div class="stack">
      <Header parent="services" name={id} state={states(service)}>
        <ServiceActions service={service} />
      </Header>
      <Notice service={service} />
      <Tabs
        tabs={[
          ["instances", "Overview", <Overview service={service} now={now} />],
          ["logs", "Logs", <Logs {...scope(service)} time={now} />],
          ["terminal", "Terminal", isLive && service.mayChange && <Terminal {...scope(service)} />],
          ["versions", "Versions", <Versions service={service} />],
          ["definition", "Definition", <Definition of={service} />],
          ["incidents", "Incidents", may("audit") && <Incidents name={id} />],
          ["events", "Events", may("audit") && <Events filter={{ service: id }} />],
        ]}
      />
    </div>
  );
}

export function ServicePage({ path }: { path: string[] }): VNode {
  const [result, { edit, at }] = [useWorkloads<Service>("services", ...path), route().query];
  if (edit && !at) return <Editor kind="service" name={`/${path.join("/")}`} result={result} />;
  if (result.error?.status === 404) return <Former name={`/${path.join("/")}`} error={result.error.message} />;
  return <Load result={result}>{(service) => <View service={service} />}</Load>;
}
