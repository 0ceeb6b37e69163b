// The agent table and the agent page.
import type { VNode } from "preact";
import { call, useCluster } from "../api";
import { Action } from "../components/action";
import { Chips, Empty, Header, Load, Meter, Properties, ResourceCards, Tabs, Time } from "../components/basics";
import { DrainButton, DrainProgress, useDrain } from "../components/drain";
import { FileView } from "../components/files";
import { Incidents } from "../components/incidents";
import { Choice, ClusterTable, type Column, STATE } from "../components/table";
import { UnhealthyAgents } from "../components/unhealthy";
import { Usage } from "../components/usage";
import { number, RESOURCES } from "../format";
import { link, type Params, route } from "../router";
import type { Page } from "../types";
import { Events } from "./history";
import { Offers, Reservations } from "./resources";
import { Tasks } from "./tasks";

type Resource = (typeof RESOURCES)[number]["name"];

interface Agent extends Record<Resource | `total_${Resource}`, number> {
  agent_id: string;
  hostname: string;
  state: string;
  address: string;
  attributes: string;
  version: string;
  domain: string | null;
  tasks: number;
  registered: number;
}

const COLUMNS: Column<Agent>[] = [
  [
    "hostname",
    "Agent",
    (it) => (
      <a class="name" href={link(["agents", it.agent_id])}>
        {it.hostname}
      </a>
    ),
  ],
  STATE,
  ["tasks", "Tasks", (it) => number(it.tasks), "numeric"],
  ...RESOURCES.slice(0, 3).map(({ name, label, format }): Column<Agent> => [
    name,
    label,
    (it) => (
      <div class={name}>
        <Meter value={it[name]} total={it[`total_${name}`]}>
          {format(it[name])} <span class="muted">of {format(it[`total_${name}`])}</span>
        </Meter>
      </div>
    ),
  ]),
  ["attributes", "Attributes", (it) => it.attributes && <Chips text={it.attributes} separator=" " />],
  ["address", "Address", (it) => it.address],
];

export function Agents(): VNode {
  return (
    <div class="stack">
      <UnhealthyAgents />
      <ClusterTable endpoint="agents" filter={{ state: route().query.state }} columns={COLUMNS} sort="hostname" empty="No agents.">
        <Choice name="state" values={["ACTIVE", "DRAINING", "DRAINED", "DISCONNECTED", "RECOVERED", "UNREACHABLE"]} />
      </ClusterTable>
    </div>
  );
}

function Actions({ agent }: { agent: Agent }): VNode {
  const agent_id = { value: agent.agent_id };
  return (
    <>
      {["DRAINED", "DEACTIVATED"].includes(agent.state) && (
        <Action needs="reactivate" label="Reactivate" subject={agent.hostname} run={() => call("REACTIVATE_AGENT", { agent_id })}>
          <p>Its resources are offered to frameworks again.</p>
        </Action>
      )}
      {agent.state !== "DRAINED" && <DrainButton id={agent.agent_id} hostname={agent.hostname} />}
    </>
  );
}

export function AgentPage({ id, tasks }: { id: string; tasks: Params }): VNode {
  const filter = { agent_id: id };
  const drain = useDrain(id);
  return (
    <Load result={useCluster<Page<Agent>>("agents", filter)}>
      {({ items: [it] }) =>
        !it ? (
          <Empty>No agent {id} at this moment.</Empty>
        ) : (
          <div class="stack">
            <Header parent="agents" name={it.hostname} state={it.state}>
              <Actions agent={it} />
            </Header>
            {drain && <DrainProgress id={id} hostname={it.hostname} drain={drain} />}
            <UnhealthyAgents id={id} />
            <Properties
              items={{
                ID: <code>{id}</code>,
                Address: it.address,
                Version: it.version,
                Domain: it.domain,
                Attributes: it.attributes && <Chips text={it.attributes} separator=" " />,
                Registered: <Time value={it.registered} />,
              }}
            />
            <ResourceCards
              allocated={RESOURCES.map(({ name }) => it[name])}
              total={RESOURCES.map(({ name }) => it[`total_${name}`])}
              agent={id}
            />
            <Tabs
              tabs={[
                [
                  "",
                  tasks.framework_id ? `Tasks of ${tasks.executor_id ?? tasks.framework_id}` : "Tasks",
                  <Tasks filter={{ ...filter, ...tasks }} />,
                ],
                ["usage", "Usage", <Usage host={id} />],
                ["offers", "Offers", <Offers filter={filter} />],
                ["reservations", "Reservations", <Reservations filter={filter} />],
                ["incidents", "Incidents", <Incidents name={id} />],
                ["events", "Events", <Events filter={{ agent: id }} />],
                ["log", "Log", <FileView owner={filter} path="/slave/log" />],
              ]}
            />
          </div>
        )
      }
    </Load>
  );
}
