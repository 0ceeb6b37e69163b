// The framework table, the framework page and "Why no offer?".
import type { ComponentChildren, VNode } from "preact";
import { call, refresh, useApi, useCluster } from "../api";
import { Action, useIsLive, useMay } from "../components/action";
import { Badge, Chips, Empty, Header, Load, Properties, prose, Tabs, Time } from "../components/basics";
import { Incidents } from "../components/incidents";
import { Logs } from "../components/stored-logs";
import { AGENT, ALLOCATION, Choice, ClusterTable, type Column, paging, ROLE, Search, SHARE, STATE, Table } from "../components/table";
import { Terminal } from "../components/terminal";
import { Usage } from "../components/usage";
import { dateTime, megabytes, named, type Names, number, sentence } from "../format";
import { link, route } from "../router";
import type { Allocation, OnAgent, Page } from "../types";
import { Events } from "./history";
import { Offers } from "./resources";
import { Tasks } from "./tasks";

interface Framework extends Allocation {
  framework_id: string;
  name: string;
  state: string;
  roles: string;
  suppressed: string;
  user: string;
  principal: string | null;
  /** Set if it belongs to a namespace. */
  workload: string | null;
  /** 1 for the scheduler of services and jobs. */
  builtin: number;
  webui_url: string | null;
  tasks: number;
  share: number;
  registered: number;
  removed: number | null;
}

interface Verdict extends OnAgent {
  role: string;
  verdict: string;
  message: string;
}

interface Reasons extends Page<Verdict> {
  names: Names;
  counts: Record<string, number>;
  entry_times: Record<string, number | null>;
  explanation: { obstacle?: string; roles: { role: string; obstacle?: string }[] };
}

function webUi({ webui_url: url }: Framework): ComponentChildren {
  return url && /^https?:\/\//i.test(url) ? (
    <a href={url} title={url} target="_blank" rel="noreferrer">
      Open ↗
    </a>
  ) : (
    url
  );
}

const COLUMNS: Column<Framework>[] = [
  [
    "name",
    "Framework",
    (it) => (
      <a class="name" href={link(["frameworks", it.framework_id])}>
        {it.name || it.framework_id}
      </a>
    ),
  ],
  STATE,
  ["roles", "Roles", (it) => it.roles],
  ["tasks", "Tasks", (it) => number(it.tasks), "numeric"],
  ...ALLOCATION,
  SHARE,
  ["registered", "Registered", (it) => <Time value={it.registered} />],
  ["webui_url", "Web UI", webUi],
];

export function Frameworks(): VNode {
  const { state } = route().query;
  return (
    <>
      <p class="muted">
        A framework is a scheduler that launches tasks. The built-in one, which runs all services and jobs, is named{" "}
        <code>marathon</code> by default.
      </p>
      <ClusterTable endpoint="frameworks" filter={{ state }} columns={COLUMNS} sort="-share" empty="No frameworks.">
        <Choice name="state" values={["ACTIVE", "DISCONNECTED", "COMPLETED"]} />
      </ClusterTable>
    </>
  );
}

function WhyNoOffer({ id }: { id: string }): VNode {
  const { at, needs, verdict } = route().query;
  const page = paging("hostname");
  const result = useApi<Reasons>("why-not", { framework_id: id, at, needs, verdict, ...page }, false);
  const { explanation, entry_times, counts } = result.data ?? {};
  const message = (it: Verdict): ComponentChildren =>
    sentence(named(it.message, result.data?.names))
      .split(/(?<=at )entry (\d+)/)
      .map((part, i) => {
        const time = entry_times?.[part];
        return i % 2 ? (
          <a href={link(["audit"], { at: part, routine: 1 })}>
            {time && dateTime(time)} (entry {part})
          </a>
        ) : (
          prose(part, false)
        );
      });
  const columns: Column<Verdict>[] = [
    AGENT,
    ROLE,
    ["verdict", "Verdict", (it) => <Badge state={it.verdict} />],
    ["message", "Reason", message, "wide"],
  ];
  return (
    <div class="stack">
      {explanation?.obstacle && <p class="notice warn">{prose(explanation.obstacle)}</p>}
      {explanation?.roles.map(
        (it) =>
          it.obstacle && (
            <p key={it.role} class="notice warn">
              <b>{it.role}:</b> {prose(it.obstacle)}
            </p>
          ),
      )}
      <Table result={result} columns={columns} sort={page.sort} empty="No agents were considered.">
        <Search name="needs" label="Needs, e.g. cpus:4;mem:1024" />
        <Choice name="verdict" counts={counts} />
        <button class="end" onClick={refresh}>
          Refresh
        </button>
      </Table>
    </div>
  );
}

export function FrameworkPage({ id }: { id: string }): VNode {
  const [filter, may, isLive] = [{ framework_id: id }, useMay(), useIsLive()];
  const scope = (workload: string) => ({ prefix: "", services: [workload], framework: id });
  const mayChange = (it: Framework): boolean => !it.removed && !it.builtin && may("teardown", it.workload ?? undefined);
  return (
    <Load result={useCluster<Page<Framework>>("frameworks", filter)}>
      {({ items: [it] }) =>
        !it ? (
          <Empty>No framework {id} at this moment.</Empty>
        ) : (
          <div class="stack">
            <Header parent="frameworks" name={it.name || id} state={it.state}>
              {mayChange(it) && (
                <Action danger label="Tear down" subject={it.name} run={() => call("TEARDOWN", { framework_id: { value: id } })}>
                  <p>All of its tasks are killed, and it cannot subscribe with this ID again. This cannot be undone.</p>
                </Action>
              )}
            </Header>
            <Properties
              items={{
                ID: <code>{id}</code>,
                Roles: it.roles && <Chips text={it.roles} separator=", " />,
                Suppressed: it.suppressed,
                User: it.user,
                Principal: it.principal,
                Allocated: `${number(it.cpus)} CPUs, ${megabytes(it.mem)}`,
                Registered: <Time value={it.registered} />,
                Removed: it.removed && <Time value={it.removed} />,
                "Web UI": webUi(it),
              }}
            />
            <Tabs
              tabs={[
                ["", "Tasks", <Tasks filter={filter} />],
                ["logs", "Logs", it.workload && <Logs {...scope(it.workload)} />],
                ["terminal", "Terminal", isLive && it.workload && mayChange(it) && <Terminal {...scope(it.workload)} />],
                ["usage", "Usage", it.workload && <Usage name={it.workload} end={it.removed ?? undefined} />],
                ["incidents", "Incidents", it.workload && may("audit") && <Incidents name={id} />],
                ["offers", "Offers", <Offers filter={filter} />],
                ["why", "Why no offer?", may("cluster") && <WhyNoOffer id={id} />],
                ["events", "Events", <Events filter={{ framework: id }} />],
              ]}
            />
          </div>
        )
      }
    </Load>
  );
}
