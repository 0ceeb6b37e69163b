// The task table and the task page.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { post, StatusContext, useApi, useCluster } from "../api";
import { Action, useMay } from "../components/action";
import { Badge, Card, Chips, Empty, Header, Load, Properties, prose, Tabs, Time } from "../components/basics";
import { Browser, FileView } from "../components/files";
import { LiveUsage } from "../components/statistics";
import { AGENT, agentLink, ALLOCATION, Choice, ClusterTable, type Column, frameworkLink, ROLE } from "../components/table";
import { Usage } from "../components/usage";
import { duration, named, number, sentence, shortIds, title } from "../format";
import type { Jobs, Services } from "../responses";
import { here, link, type Params, route } from "../router";
import type { Task } from "../types";
import { ownerOf, serviceLink, shortName } from "../workloads";
import { Events } from "./history";

interface Detail {
  task: Task;
  statuses: { state: string; time: number; source: string; reason: string | null; message: string | null }[];
  info: { labels: { labels?: { key: string; value?: string }[] } | null };
}

interface Story {
  ending: string;
  before?: { offers: number; declined: number };
  steps: { index?: number; time: string; after_ms?: number; what: string; principal?: string }[];
}

/** Names the task of a service or a job as their pages do, instead of by Marathon's and Chronos's conventions. */
function taskName({ task_id, name }: Task): string {
  const short = shortName(task_id);
  return short === task_id ? name || task_id : short;
}

/** Returns a column that links to a task's service or job if that exists, and otherwise to its framework. */
export function useOwnerColumn(): Column<Task> {
  // Without `may`, reading these would make the browser ask for a password.
  const status = useContext(StatusContext);
  const endpoint = (name: string): string => (status && status.may !== null ? `workloads/${name}` : "");
  const services = useCluster<Services>(endpoint("services")).data?.services;
  const jobs = useCluster<Jobs>(endpoint("jobs")).data?.jobs;
  const cell = (task: Task): VNode => {
    const { service, job } = ownerOf(task.task_id);
    if (service && services?.some((it) => it.id === service)) return <a href={serviceLink(service)}>{service}</a>;
    if (job && jobs?.some((it) => it.name === job)) return <a href={link(["jobs", job])}>{job}</a>;
    return frameworkLink(task);
  };
  return ["framework_name", "Belongs to", cell];
}

export const TASK: Column<Task> = [
  "name",
  "Task",
  (it) => (
    <a class="name" title={it.task_id} href={link(["tasks", it.framework_id, it.task_id], { launched: it.launched })}>
      {taskName(it)}
    </a>
  ),
];

/** A running task that fails its health check must not look like one that works. */
function displayState({ state, health }: Task): string {
  return state === "TASK_RUNNING" && health === "unhealthy" ? health : state;
}

const columns = (owner: Column<Task>): Column<Task>[] => [
  TASK,
  ["state", "State", (it) => <Badge state={displayState(it)} />],
  owner,
  ROLE,
  AGENT,
  ["ports", "Ports", (it) => it.ports],
  ...ALLOCATION,
  ["launched", "Launched", (it) => <Time value={it.launched} />],
  ["task_id", "ID", (it) => <code class="muted">{it.task_id}</code>],
];

export function Tasks({ filter }: { filter?: Params }): VNode {
  const { phase } = route().query;
  const selection = phase === "unhealthy" ? { phase: "active", health: phase } : { phase };
  const owner = useOwnerColumn();
  return (
    <ClusterTable endpoint="tasks" filter={{ ...filter, ...selection }} columns={columns(owner)} sort="-launched" empty="No tasks.">
      <Choice name="phase" values={["active", "unhealthy", "failed", "finished", "killed", "unreachable"]} />
    </ClusterTable>
  );
}

function Why({ task }: { task: Task }): VNode {
  // The launch time selects among tasks that share an id.
  const result = useApi<Story>("why", { task_id: task.task_id, framework_id: task.framework_id, launched: task.launched }, false);
  return (
    <Card name="What happened" aside="Select a time to view that moment">
      <Load result={result}>
        {({ steps, before, ending }) => (
          <>
            <ol class="steps">
              {before && (
                <li class="muted">
                  Offers to the framework before the launch: {number(before.offers)} received, {number(before.declined)} declined
                </li>
              )}
              {steps.map((it, i) => (
                <li key={i} aria-current={String(it.index) === route().query.at}>
                  <a href={here({ at: it.index ?? it.time })}>
                    <Time value={it.time} />
                  </a>
                  <span>
                    {prose(named(it.what, { [task.agent_id]: task.hostname }))}
                    {it.principal && <span class="muted"> · {it.principal}</span>}
                  </span>
                  {!!it.after_ms && <span class="end muted">+{duration(it.after_ms)}</span>}
                </li>
              ))}
            </ol>
            <footer>{shortIds(ending)}</footer>
          </>
        )}
      </Load>
    </Card>
  );
}

function Statuses({ statuses }: Detail): VNode {
  return (
    <Card name="Status history">
      {!statuses.length && <Empty>No status updates yet.</Empty>}
      <ol class="steps">
        {statuses.map((it, i) => (
          <li key={i}>
            <Time value={it.time} />
            <div>
              <Badge state={it.state} /> <span class="muted">from {it.source.toLowerCase()}</span>
              {it.reason && <p class="muted">{title(it.reason)}</p>}
              <p>{prose(it.message)}</p>
            </div>
          </li>
        ))}
      </ol>
    </Card>
  );
}

function TaskView(detail: Detail): VNode {
  const { task, info } = detail;
  const { at } = route().query;
  const readOnly = useContext(StatusContext)?.read_only;
  const id = { framework_id: task.framework_id, task_id: task.task_id };
  const [may, { service, job }] = [useMay(), ownerOf(task.task_id)];
  const owner = { ...id, launched: task.launched, at };
  const files = (view: VNode): VNode => (readOnly ? <Empty>A journal copy has no sandbox files.</Empty> : view);
  const summary = (
    <div class="stack">
      <Usage
        name={task.executor_id}
        host={service ? undefined : task.agent_id}
        end={task.phase === "active" ? undefined : detail.statuses.at(-1)?.time}
        fallback={task.state === "TASK_RUNNING" && !at && <LiveUsage owner={owner} task={task} />}
      />
      <div class="split">
        {may("audit") && <Why key={at ? "past" : displayState(task)} task={task} />}
        <Statuses {...detail} />
      </div>
    </div>
  );
  return (
    <div class="stack">
      <Header parent="tasks" name={taskName(task)} state={displayState(task)}>
        {["active", "unreachable"].includes(task.phase) && may("teardown", service ?? job ?? task.role) && (
          <Action danger label="Kill task" subject={task.task_id} run={() => post("kill", id)}>
            <p>The task is terminated after its grace period. Its framework may launch a replacement.</p>
          </Action>
        )}
      </Header>
      {task.phase === "failed" && (
        <p class="notice bad">
          <b>{title(task.reason ?? task.state)}.</b> {prose(task.message)}
        </p>
      )}
      {task.health === "unhealthy" && (
        <p class="notice bad">
          <b>{task.phase === "active" ? "The task is failing its health check." : "The task failed its last health check."}</b>{" "}
          {sentence(task.health_message?.replace(/^Health check failed: /, "") ?? "")}
        </p>
      )}
      <Properties
        items={{
          ID: <code>{task.task_id}</code>,
          Service: service && <a href={serviceLink(service)}>{service}</a>,
          Job: job && <a href={link(["jobs", job])}>{job}</a>,
          Framework: frameworkLink(task),
          Agent: agentLink(task),
          Role: task.role,
          Resources: <Chips text={task.resources} />,
          Ports: task.ports,
          Launched: <Time value={task.launched} />,
          Health: task.health && <Badge state={task.health} />,
          "Kill requested": task.kill_requested && <Time value={task.kill_requested} />,
          Labels: info.labels?.labels && (
            <Chips separator={"\n"} text={info.labels.labels.map((it) => `${it.key}=${it.value ?? ""}`).join("\n")} />
          ),
        }}
      />
      <Tabs
        tabs={[
          ["", "Summary", summary],
          ["stdout", "stdout", files(<FileView owner={owner} path="stdout" />)],
          ["stderr", "stderr", files(<FileView owner={owner} path="stderr" />)],
          ["sandbox", "Sandbox", files(<Browser owner={owner} />)],
          ["events", "Events", may("audit") && <Events filter={{ task: task.task_id, framework: task.framework_id }} />],
          [
            "info",
            "Metadata",
            <div class="card">
              <pre class="log" tabIndex={0}>
                {JSON.stringify(info, null, 2)}
              </pre>
            </div>,
          ],
        ]}
      />
    </div>
  );
}

export function TaskPage({ framework, task }: { framework: string; task: string }): VNode {
  const result = useCluster<Detail>("task", { framework_id: framework, task_id: task, launched: route().query.launched });
  return <Load result={result}>{(detail) => <TaskView {...detail} />}</Load>;
}
