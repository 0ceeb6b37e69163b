// Maps a URL to its page, including the deep links of the Mesos UI.
import type { VNode } from "preact";
import { useEffect } from "preact/hooks";
import { useCluster } from "../api";
import { Empty, Header, Load } from "../components/basics";
import { Browser, FileView } from "../components/files";
import { Incidents } from "../components/incidents";
import { link, type Params, route } from "../router";
import type { Ability, Page, Sample, Task } from "../types";
import { AgentPage, Agents } from "./agents";
import { ApplicationPage, Applications } from "./applications";
import { Backups } from "./backups";
import { ComposePage, EditApplication } from "./compose";
import { CreateJob, CreateService } from "./create";
import { DeploymentPage } from "./deployment";
import { Deployments } from "./deployments";
import { FrameworkPage, Frameworks } from "./frameworks";
import { Changes, Events } from "./history";
import { JobPage } from "./job";
import { Jobs } from "./jobs";
import { Members } from "./members";
import { Overview } from "./overview";
import { Queue } from "./queue";
import { Maintenance, Offers, Reservations } from "./resources";
import { Roles } from "./roles";
import { Secrets } from "./secrets";
import { ServicePage } from "./service";
import { Services } from "./services";
import { TaskPage, Tasks } from "./tasks";

interface Period {
  samples: Sample[];
  start: number;
  end: number;
}

/** An icon is an SVG path on a 16 × 16 grid. */
export const PAGES: { id: string; name: string; group?: string; needs?: Ability; icon: string; view: (period: Period) => VNode }[] = [
  {
    id: "",
    name: "Overview",
    group: "Workloads",
    icon: "M2 2h5v7H2zM10 2h4v3h-4zM10 8h4v6h-4zM2 12h5v2H2z",
    view: (it) => <Overview {...it} />,
  },
  { id: "applications", name: "Applications", icon: "M2 2h5v5H2zM9 2h5v5H9zM2 9h5v5H2zM9 9h5v5H9z", view: () => <Applications /> },
  {
    id: "services",
    name: "Services",
    icon: "M8 1.5l6 3.3v6.4l-6 3.3-6-3.3V4.8zM2 4.8l6 3.2 6-3.2M8 8v6.5",
    view: () => <Services />,
  },
  { id: "deployments", name: "Deployments", icon: "M8 11V2M4.5 5.5L8 2l3.5 3.5M2 10v4h12v-4", view: () => <Deployments /> },
  {
    id: "jobs",
    name: "Jobs",
    icon: "M8 4a5 5 0 100 10A5 5 0 008 4zM8 6.5V9h2M6 1.5h4",
    view: () => <Jobs />,
  },
  { id: "queue", name: "Queue", icon: "M2 3.5h12M2 8h9M2 12.5h6", view: () => <Queue /> },
  { id: "secrets", name: "Secrets", icon: "M3 7h10v7H3zM5 7V5a3 3 0 016 0v2M8 10v1.5", view: () => <Secrets /> },
  { id: "backups", name: "Backups", icon: "M2 2.5h12v3H2zM3 5.5v8h10v-8M6.5 8.5h3", view: () => <Backups /> },
  { id: "members", name: "Members", icon: "M8 2a3 3 0 100 6 3 3 0 000-6zM2.5 14c0-5 11-5 11 0", view: () => <Members /> },
  {
    id: "frameworks",
    name: "Frameworks",
    group: "Cluster",
    icon: "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
    view: () => <Frameworks />,
  },
  { id: "tasks", name: "Tasks", icon: "M2 2h12v12H2zM5 6l2 2-2 2M9 10h2", view: () => <Tasks /> },
  { id: "agents", name: "Agents", icon: "M2 2h12v5H2zM2 9h12v5H2zM4.5 4.5h1M4.5 11.5h1", view: () => <Agents /> },
  { id: "offers", name: "Offers", icon: "M2 2h6l6 6-6 6-6-6zM5 5h.5", view: () => <Offers /> },
  { id: "roles", name: "Roles", icon: "M2 2h6v3H2zM4 5v8h4M4 9h4M11 9h3M11 13h3", view: () => <Roles /> },
  { id: "reservations", name: "Reservations", icon: "M3 2h10v12l-5-3-5 3z", view: () => <Reservations /> },
  { id: "maintenance", name: "Maintenance", needs: "maintenance", icon: "M2 3h12v11H2zM2 7h12M5 1v3M11 1v3", view: () => <Maintenance /> },
  { id: "incidents", name: "Incidents", group: "History", needs: "audit", icon: "M8 2l6.5 12h-13zM8 7v3M8 12v.1", view: () => <Incidents /> },
  {
    id: "audit",
    name: "Audit log",
    needs: "audit",
    icon: "M8 2a6 6 0 100 12A6 6 0 008 2zM8 5v3l2 2",
    view: () => <Events />,
  },
  {
    id: "changes",
    name: "Changes",
    needs: "audit",
    icon: "M2 5h12l-3-3M14 11H2l3 3",
    view: ({ samples: [first] }) => (first ? <Changes first={first.index} /> : <Empty>Loading…</Empty>),
  },
];

function SandboxRedirect({ filter }: { filter: Params }): VNode {
  const result = useCluster<Page<Task>>("tasks", { ...filter, sort: "-launched", limit: 1 });
  const task = result.data?.items[0];
  useEffect(() => {
    if (task) location.replace(link(["tasks", task.framework_id, task.task_id], { tab: "sandbox", launched: task.launched }));
  }, [task]);
  return <Load result={result}>{() => !task && <Empty>No task of this executor is retained.</Empty>}</Load>;
}

export function CurrentPage(period: Period): VNode {
  const [first = "", id, ...rest] = route().path;
  const section = first === "slaves" ? "agents" : first;
  if (section === "agents" && id) {
    // Mesos: #/agents/A[/frameworks/F[/executors/E[/tasks/T]]][/browse]
    const tasks = { framework_id: rest[1], executor_id: rest[3], task_id: rest[5] };
    if (rest[0] === "browse")
      return (
        <>
          <Header parent="agents" name="Files" />
          <Browser owner={{ agent_id: id }} />
        </>
      );
    if (rest.length % 2 && rest.at(-1) === "browse") return <SandboxRedirect filter={{ agent_id: id, ...tasks }} />;
    return <AgentPage id={id} tasks={tasks} />;
  }
  if (section === "services" && id) return <ServicePage path={[id, ...rest]} />;
  if (section === "applications" && id) return <ApplicationPage group={`/${[id, ...rest].join("/")}`} />;
  if (section === "deployments" && id) return <DeploymentPage id={id} />;
  const { group } = route().query;
  if (section === "create" && id === "compose") return group ? <EditApplication key={group} group={group} /> : <ComposePage />;
  if (section === "create" && id === "service") return <CreateService />;
  if (section === "create" && id === "job") return <CreateJob />;
  if (section === "jobs" && id) return <JobPage name={id} />;
  if (section === "frameworks" && id) return <FrameworkPage id={id} />;
  if (section === "tasks" && rest[0]) return <TaskPage framework={id} task={rest[0]} />;
  if (section === "log")
    return (
      <>
        <Header name="Master log" />
        <FileView path="/master/log" />
      </>
    );
  const page = PAGES.find((it) => it.id === section);
  if (!page) return <Empty>This page does not exist.</Empty>;
  return (
    <>
      {page.id && <Header name={page.name} />}
      {page.view(period)}
    </>
  );
}
