// The overview: problems, allocation over time, quorum health and recent failures.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { type Result, StatusContext, useApi, useCluster } from "../api";
import { useMay } from "../components/action";
import { Card, Header, Load, prose, ResourceCards, Time } from "../components/basics";
import { Chart } from "../components/chart";
import { Problems } from "../components/problems";
import { AGENT, type Column, Rows, STATE } from "../components/table";
import { TakeoverNotice } from "../components/takeover";
import { UnhealthyAgents } from "../components/unhealthy";
import { number, RESOURCES, title } from "../format";
import { link, route } from "../router";
import type { Page, Sample, Task } from "../types";
import { TASK, useOwnerColumn } from "./tasks";

interface Summary extends Sample {
  agents: number;
  active_agents: number;
  frameworks: number;
  offers: number;
}

interface Member {
  address: string;
  state: string;
  index: number | null;
}

const MEMBERS: Column<Member>[] = [["address", "Master", (it) => it.address], STATE, ["index", "Index", (it) => it.index, "numeric"]];
const failureColumns = (owner: Column<Task>): Column<Task>[] => [
  TASK,
  owner,
  STATE,
  ["message", "Reason", (it) => prose(it.message) ?? title(it.reason ?? ""), "wide"],
  AGENT,
  ["updated", "Time", (it) => <Time value={it.updated} />],
];

function Quorum({ result }: { result: Result<{ term: number; items: Member[] }> }): VNode {
  const may = useMay();
  return (
    <Card
      name={route().query.at ? "Quorum now" : "Quorum"}
      aside={
        <>
          {result.data && `Term ${result.data.term}`}
          {may("log") && <a href={link(["log"])}>Master log</a>}
        </>
      }
    >
      <Load result={result}>{({ items }) => <Rows columns={MEMBERS} rows={items} empty="No members." />}</Load>
    </Card>
  );
}

function Utilization({ samples }: { samples: Sample[] }): VNode {
  const series = RESOURCES.map(({ name, label }, i) => ({
    name,
    label,
    values: samples.map((it) => (it.total[i] ? (100 * it.allocated[i]) / it.total[i] : 0)),
  })).filter((_, i) => samples.some((it) => it.total[i]));
  return (
    <Card name="Allocation over time">
      <Chart times={samples.map((it) => it.time)} series={series} format={(it) => `${Math.round(it)}%`} max={100} height={190} />
    </Card>
  );
}

export function Overview({ samples, start, end }: { samples: Sample[]; start: number; end: number }): VNode {
  const status = useContext(StatusContext);
  const summary = useCluster<Summary>("summary");
  const quorum = useApi<{ term: number; items: Member[] }>("quorum", {}, !status?.read_only);
  const failures = useCluster<Page<Task>>("tasks", { phase: "failed", sort: "-updated", limit: 6 });
  const columns = failureColumns(useOwnerColumn());
  const points = (last: Summary): Sample[] =>
    [...samples.filter((it) => it.index <= last.index), { ...last, time: route().query.at ? last.time : Math.max(end, last.time) }].map(
      (it) => ({ ...it, time: Math.max(start, it.time) }),
    );
  return (
    <Load result={summary}>
      {(it) => (
        <div class="stack">
          <Header name="Overview">
            <a class="count" href={link(["tasks"])}>
              <b>{number(it.tasks)}</b> tasks
            </a>
            <a class="count" href={link(["frameworks"])}>
              <b>{number(it.frameworks)}</b> {it.frameworks === 1 ? "framework" : "frameworks"}
            </a>
            <a class="count" href={link(["agents"])}>
              <b>{number(it.active_agents)}</b> of {number(it.agents)} agents active
            </a>
            <a class="count" href={link(["offers"])}>
              <b>{number(it.offers)}</b> offers
            </a>
          </Header>
          <TakeoverNotice />
          <Problems now={route().query.at ? it.time : end} members={quorum.data?.items ?? []} />
          <UnhealthyAgents />
          <ResourceCards {...it} />
          <div class="split">
            <Utilization samples={points(it)} />
            {status && !status.read_only && <Quorum result={quorum} />}
          </div>
          <Card name="Recent failures" aside={<a href={link(["tasks"], { phase: "failed" })}>View all</a>}>
            <Load result={failures}>{({ items }) => <Rows columns={columns} rows={items} empty="No failed tasks." />}</Load>
          </Card>
        </div>
      )}
    </Load>
  );
}
