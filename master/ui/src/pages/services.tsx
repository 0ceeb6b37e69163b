// The service table and the service page.
import type { VNode } from "preact";
import { request } from "../api";
import { Action } from "../components/action";
import { Badge, Card, Header, Load, Meter, Properties, Tabs, Time } from "../components/basics";
import { Definition, DefinitionField, Field, paged, useWorkloads } from "../components/builtin";
import { Ingress } from "../components/ingress";
import { type Column, Rows, Table } from "../components/table";
import { sentence } from "../format";
import { link, route as currentRoute } from "../router";
import { Events } from "./history";

interface Summary {
  id: string;
  kind: "app" | "pod";
  state: string;
  perAgent: boolean;
  stateful: boolean;
  desired: number;
  serving: number;
  updated: number;
  reason: string | null;
  deployment: string | null;
  version: string;
  role: string;
  image: string | null;
  lastFailure: { message: string; timestamp: string } | null;
}

interface Instance {
  id: string;
  state: string;
  agentId: string;
  host: string;
  ports: number[];
  outdated: boolean;
  launchedAt: string;
  tasks: { id: string; cause: string | null }[];
}

interface Version {
  version: string;
  author: string | null;
  restarted: boolean;
  changes: { path: string; from: unknown; to: unknown }[] | null;
}

interface Service extends Summary {
  frameworkId: string;
  definition: object;
  template: { routes?: object[] };
  instances: Instance[];
  versions: Version[];
  deployments: { version: string; state: string; cause: string | null }[];
}

/** The number of instances that the page lists. The task table has all of them. */
const INSTANCES_MAX = 500;

function serviceLink(id: string): string {
  return link(["services", ...id.split("/").filter(Boolean)]);
}

function Progress({ service }: { service: Summary }): VNode {
  const [value, word] = service.deployment ? [service.updated, "updated"] : [service.serving, "serving"];
  return (
    <div class="progress">
      <Meter value={value} total={service.desired}>
        {value} of {service.desired} {word}
      </Meter>
    </div>
  );
}

const COLUMNS: Column<Summary>[] = [
  [
    "id",
    "Service",
    (it) => (
      <a class="name" href={serviceLink(it.id)}>
        {it.id}
      </a>
    ),
  ],
  ["state", "State", (it) => <Badge state={it.state} />],
  ["serving", "Instances", (it) => <Progress service={it} />],
  ["version", "Changed", (it) => <Time value={it.version} />],
  ["reason", "Waiting for", (it) => it.reason, "wide"],
];

async function create(existing: Summary[], { id, cmd, image, instances, cpus, mem, health }: Record<string, string>): Promise<void> {
  if (existing.some((it) => serviceLink(it.id) === serviceLink(id))) throw new Error(`Service “${id}” exists already.`);
  const check = { protocol: "MESOS_HTTP", path: health, delaySeconds: 0, intervalSeconds: 2 };
  const resources = { instances: Number(instances), cpus: Number(cpus), mem: Number(mem) };
  const app = { id, cmd, ...resources, container: image ? { docker: { image } } : null, healthChecks: health ? [check] : [] };
  await request("PUT", "marathon/apps", [app]);
  location.assign(serviceLink(id));
}

export function Services(): VNode {
  const result = useWorkloads<{ services: Summary[] }>("services");
  return (
    <Table
      result={paged(
        result,
        (it) => it.services,
        (it) => it.id,
      )}
      columns={COLUMNS}
      empty="No services."
    >
      <div class="end">
        <Action label="Create" subject="a service" run={(form) => create(result.data?.services ?? [], form)}>
          <Field name="id" label="Id" placeholder="/prod/web" required />
          <Field name="cmd" label="Command" placeholder="python3 -m http.server $PORT" />
          <Field name="image" label="Image (optional)" />
          <Field name="instances" label="Instances" type="number" defaultValue="1" required />
          <Field name="cpus" label="CPUs" type="number" defaultValue="0.1" required />
          <Field name="mem" label="Memory (MB)" type="number" defaultValue="128" required />
          <Field name="health" label="HTTP health check path (optional)" />
        </Action>
      </div>
    </Table>
  );
}

function Actions({ service }: { service: Service }): VNode {
  const { id, kind, definition, deployment } = service;
  const route = `services${id}`;
  const replace = (body: object): Promise<void> => request("PUT", `marathon/${kind}s${id}?force=true`, body);
  const scale = (instances: number): Promise<void> => request("POST", `${route}/scale?force=true`, { instances });
  const supersedes = deployment && <p>This supersedes the running deployment.</p>;
  const remove = async (): Promise<void> => {
    await request("DELETE", `${route}?force=true`);
    location.assign(link(["services"]));
  };
  return (
    <>
      {service.state === "canary" && (
        <Action label="Promote" subject={id} run={() => request("POST", `deployments/${deployment}/promote`)}>
          <p>The update continues beyond its canaries.</p>
        </Action>
      )}
      {!service.perAgent && (
        <Action label="Scale" subject={id} run={({ instances }) => scale(Number(instances))}>
          <Field name="instances" label="Instances" type="number" defaultValue={String(service.desired)} required />
          {supersedes}
        </Action>
      )}
      <Action label="Edit" subject={id} run={async (form) => replace(JSON.parse(form.definition))}>
        <DefinitionField definition={definition} />
        {supersedes}
      </Action>
      <Action label="Restart" subject={id} run={() => request("POST", `${route}/restart`)}>
        <p>All instances are replaced in a rolling update.</p>
      </Action>
      <Action label="Remove" subject={id} danger run={remove}>
        <p>All instances stop{service.stateful && ", and their persistent volumes are destroyed"}.</p>
      </Action>
    </>
  );
}

function Instances({ service }: { service: Service }): VNode {
  const name = ({ id, tasks: [task] }: Instance): VNode | string =>
    task ? <a href={link(["tasks", service.frameworkId, task.id])}>{id.slice(-12)}</a> : id.slice(-12);
  const columns: Column<Instance>[] = [
    ["id", "Instance", name],
    ["state", "State", (it) => <Badge state={it.state} />],
    ["host", "Agent", (it) => <a href={link(["agents", it.agentId])}>{it.host}</a>],
    ["ports", "Ports", (it) => it.ports.join(", ")],
    ["launched", "Launched", (it) => <Time value={it.launchedAt} />],
    ["detail", "Detail", (it) => it.tasks.find(({ cause }) => cause)?.cause ?? (it.outdated && "Outdated"), "wide"],
  ];
  return (
    <Card name="Instances" aside={service.instances.length > INSTANCES_MAX && `The first ${INSTANCES_MAX}`}>
      <Rows columns={columns} rows={service.instances.slice(0, INSTANCES_MAX)} empty="No instances." />
    </Card>
  );
}

function Versions({ service }: { service: Service }): VNode {
  const deployment = ({ version }: Version): Service["deployments"][0] | undefined =>
    service.deployments.find((it) => it.version === version);
  const describe = (it: Version): string => {
    const changes = (it.changes ?? []).map(({ path, from, to }) => `${path}: ${JSON.stringify(from)} → ${JSON.stringify(to)}`);
    return [...changes, it.restarted && "restarted", deployment(it)?.cause].filter(Boolean).join("; ");
  };
  const rollBack = ({ version }: Version): VNode | false =>
    version !== service.version && (
      <div class="end">
        <Action
          label="Roll back"
          subject={service.id}
          run={() => request("POST", `services${service.id}/rollback?force=true`, { version })}
        >
          <p>
            This deploys the definition and the instance count of <Time value={version} />.
          </p>
        </Action>
      </div>
    );
  const columns: Column<Version>[] = [
    ["version", "Version", (it) => <Time value={it.version} />],
    ["action", "Action", rollBack],
    ["author", "By", (it) => it.author],
    ["state", "Deployment", (it) => <Badge state={deployment(it)?.state ?? "unknown"} />],
    ["changes", "Changes", describe, "wide"],
  ];
  return (
    <Card name="Versions">
      <Rows columns={columns} rows={service.versions} empty="" />
    </Card>
  );
}

export function ServicePage({ path }: { path: string[] }): VNode {
  const result = useWorkloads<Service>("services", ...path);
  return (
    <Load result={result}>
      {(service) => (
        <div class="stack">
          <Header parent="services" name={service.id} state={service.state}>
            <Actions service={service} />
          </Header>
          {service.reason && <p class="notice warn">{sentence(service.reason)}</p>}
          <Properties
            items={{
              Instances: <Progress service={service} />,
              Role: service.role,
              Image: service.image,
              Changed: <Time value={service.version} />,
              "Last failure": service.lastFailure && (
                <>
                  <Time value={service.lastFailure.timestamp} /> {service.lastFailure.message}
                </>
              ),
            }}
          />
          {service.template.routes && !currentRoute().query.at && <Ingress id={service.id} />}
          <Tabs
            tabs={[
              ["instances", "Instances", <Instances service={service} />],
              ["versions", "Versions", <Versions service={service} />],
              ["definition", "Definition", <Definition definition={service.definition} />],
              ["events", "Events", <Events filter={{ service: service.id }} />],
            ]}
          />
        </div>
      )}
    </Load>
  );
}
