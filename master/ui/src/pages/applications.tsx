// Applications: the groups of services, such as Compose projects, with their jobs.
import type { VNode } from "preact";
import type { Result } from "../api";
import { ActionLink, useIsLive, useMay } from "../components/action";
import { Badge, Card, Empty, Header, Load, Tabs, Time } from "../components/basics";
import { paged, useWorkloads } from "../components/builtin";
import { Incidents } from "../components/incidents";
import { Traffic } from "../components/ingress";
import { Logs } from "../components/stored-logs";
import { addresses } from "../components/reach";
import { ReleaseNotice, ReleaseTable, RollBack, StopAndStart } from "../components/releases";
import { RemoveApplication } from "../components/removal";
import { editLink, StoredFile } from "../components/stored-file";
import { type Column, Rows, Table } from "../components/table";
import { Terminal } from "../components/terminal";
import { Usage } from "../components/usage";
import type { Deployment, Deployments, Jobs, JobSummary, Releases, Service, ServiceSummary, Services } from "../responses";
import { link, route } from "../router";
import { applicationLink, groupOf, groupOfJob, plural, taskPrefix } from "../workloads";
import { DEPLOYMENT_COLUMNS } from "./deployments";
import { Events } from "./history";
import { JOB_COLUMNS } from "./jobs";
import { SERVICE_COLUMNS, Serving, states } from "./services";

/** Each costs a request per poll. */
const ADDRESSES_MAX = 20;
const DEPLOYMENTS_MAX = 50;

interface Application {
  group: string;
  services: ServiceSummary[];
  jobs: JobSummary[];
}

function useApplications(): Result<{ applications: Application[]; time?: number }> {
  const [ofServices, ofJobs] = [useWorkloads<Services>("services"), useWorkloads<Jobs>("jobs")];
  const state = { error: ofServices.error ?? ofJobs.error, loading: ofServices.loading || ofJobs.loading };
  if (!ofServices.data || (!ofJobs.data && !ofJobs.error)) return state;
  const all = new Map<string, Application>();
  const of = (group: string): Application => all.get(group) ?? all.set(group, { group, services: [], jobs: [] }).get(group)!;
  for (const it of ofServices.data.services) of(groupOf(it.id)).services.push(it);
  for (const it of ofJobs.data?.jobs ?? []) of(groupOfJob(it.name)).jobs.push(it);
  const applications = [...all.values()].filter(({ group }) => group).sort((a, b) => a.group.localeCompare(b.group));
  return { ...state, data: { applications, time: ofServices.data.time } };
}

/** Returns the worst of the services' states, and of their deployments'. */
function statesOf(services: ServiceSummary[]): string[] {
  const all = services.flatMap(states);
  const kinds = [
    ["down", "degraded", "starting", "healthy", "removing", "suspended", "completed"],
    ["update_failing", "update_failed", "canary", "deploying"],
  ];
  const worst = kinds.flatMap((kind) => kind.find((it) => all.includes(it)) ?? []);
  return worst.map((it) => (it === "down" && services.some((service) => service.serving) ? "service_down" : it));
}

function Total({ services }: { services: ServiceSummary[] }): VNode {
  const counted = services.filter((it) => !it.step);
  const sum = (count: (it: ServiceSummary) => number): number => counted.reduce((sum, it) => sum + count(it), 0);
  // One service's surplus must not hide what another lacks.
  return <Serving serving={sum((it) => Math.min(it.serving, it.desired))} desired={sum((it) => it.desired - it.completed)} />;
}

function changed({ services }: Application): VNode | undefined {
  const latest = services.map(({ version }) => version).sort().at(-1);
  return latest ? <Time value={latest} /> : undefined;
}

function parts({ group, services, jobs }: Application): string {
  const ofJobs = jobs.map(({ name }) => `${name.slice(group.length)} (job)`);
  return [...services.map(({ id }) => id.slice(group.length + 1)), ...ofJobs].join(", ");
}

const COLUMNS: Column<Application>[] = [
  [
    "group",
    "Application",
    (it) => (
      <a class="name" href={applicationLink(it.group)}>
        {it.group}
      </a>
    ),
  ],
  [
    "state",
    "State",
    (it) => (
      <span class="chips">
        {(it.services.length ? statesOf(it.services) : ["jobs_only"]).map((state) => (
          <Badge key={state} state={state} />
        ))}
      </span>
    ),
  ],
  ["serving", "Instances", (it) => it.services.length > 0 && <Total services={it.services} />],
  ["changed", "Changed", changed],
  ["services", "Services and jobs", parts, "wide"],
];

export function Applications(): VNode {
  const [result, may] = [useApplications(), useMay()];
  const empty = "No applications. An application is a Compose project, or a group such as /shop with the service /shop/web.";
  return (
    <Table result={paged(result, (it) => it.applications, (it) => it.group)} columns={COLUMNS} empty={empty}>
      <div class="end">{may("define", "") && <ActionLink href={link(["create", "compose"])}>Deploy a Compose file</ActionLink>}</div>
    </Table>
  );
}

function Addresses({ id }: { id: string }): VNode {
  const { data } = useWorkloads<Service>("services", ...id.split("/").filter(Boolean));
  return <>{data && addresses(data, true)}</>;
}

function Overview({ group, services, jobs }: Application): VNode {
  const [isLive, ids] = [useIsLive(), services.map((it) => it.id)];
  const reach: Column<ServiceSummary> = [
    "reach",
    "Reach it at",
    (it) => !it.step && ids.indexOf(it.id) < ADDRESSES_MAX && <Addresses key={it.id} id={it.id} />,
  ];
  return (
    <div class="stack">
      {services.length > 0 && (
        <>
          <Card name="Services">
            <Rows columns={SERVICE_COLUMNS.with(3, reach)} rows={services} empty="" />
          </Card>
          {isLive && <Traffic services={ids} />}
          <Usage name={group} />
        </>
      )}
      {jobs.length > 0 && (
        <Card name="Jobs">
          <Rows columns={JOB_COLUMNS} rows={jobs} empty="" />
        </Card>
      )}
    </div>
  );
}

function History({ group }: { group: string }): VNode {
  const isOwn = ({ actions }: Deployment): boolean => actions.some((it) => groupOf(it.service) === group);
  return (
    <Card name="Deployments">
      <Load result={useWorkloads<Deployments>("deployments")}>
        {(it) => (
          <Rows columns={DEPLOYMENT_COLUMNS} rows={it.deployments.filter(isOwn).slice(0, DEPLOYMENTS_MAX)} empty="No deployments." />
        )}
      </Load>
    </Card>
  );
}

function View({ group, services, jobs, time }: Application & { time?: number }): VNode {
  const [may, isLive] = [useMay(), useIsLive()];
  const scope = { prefix: `${taskPrefix(group)}_`, services: services.map((it) => it.id) };
  const [name, namespace, deeper] = group.split("/").filter(Boolean).reverse();
  const { data, loading } = useWorkloads<Releases>("releases", ...group.split("/").filter(Boolean));
  const releases = data?.releases ?? [];
  const stored = releases.find((release) => release.hasSource)?.number;
  return (
    <div class="stack">
      <Header parent="applications" name={group} state={statesOf(services)}>
        <span class="muted">{services.length ? plural(services.length, "service") : plural(jobs.length, "job")}</span>
        {may("define", group) && !loading && (
          <>
            {stored ? (
              <ActionLink href={editLink(group, stored)}>Edit</ActionLink>
            ) : (
              !deeper && <ActionLink href={link(["create", "compose"], { name, namespace })}>Update from a Compose file</ActionLink>
            )}
            {releases.length > 1 && <RollBack group={group} releases={releases} />}
            <StopAndStart group={group} services={services} />
            <RemoveApplication group={group} />
          </>
        )}
      </Header>
      <ReleaseNotice release={releases[0]} />
      <Tabs
        tabs={[
          ["", "Overview", <Overview group={group} services={services} jobs={jobs} />],
          ["file", "File", isLive && <StoredFile group={group} release={route().query.release ?? stored} />],
          ["releases", "Releases", <ReleaseTable group={group} releases={releases} />],
          ["logs", "Logs", services.length > 0 && <Logs {...scope} time={time} />],
          ["terminal", "Terminal", services.length > 0 && isLive && may("define", group) && <Terminal {...scope} />],
          ["deployments", "Deployments", services.length > 0 && <History group={group} />],
          ["incidents", "Incidents", may("audit") && <Incidents name={group} />],
          ["events", "Events", may("audit") && <Events filter={{ service: group }} />],
        ]}
      />
    </div>
  );
}

export function ApplicationPage({ group }: { group: string }): VNode {
  return (
    <Load result={useApplications()}>
      {({ applications, time }) => {
        const found = applications.find((it) => it.group === group);
        return found ? <View {...found} time={time} /> : <Empty>The group {group} has no services or jobs.</Empty>;
      }}
    </Load>
  );
}
