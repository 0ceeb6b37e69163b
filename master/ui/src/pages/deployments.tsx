// The table of deployments.
import type { VNode } from "preact";
import { Badge, Time } from "../components/basics";
import { paged, useWorkloads } from "../components/builtin";
import { Choice, type Column, Table } from "../components/table";
import { duration } from "../format";
import type { Deployment, Deployments as DeploymentsResponse } from "../responses";
import { link, route } from "../router";
import { deploymentName } from "../workloads";

export const DEPLOYMENT_COLUMNS: Column<Deployment>[] = [
  [
    "name",
    "Deployment",
    (it) => (
      <a class="name" href={link(["deployments", it.id])}>
        {deploymentName(it)}
      </a>
    ),
  ],
  ["state", "State", (it) => <Badge state={it.state} />],
  ["author", "By", (it) => it.author ?? (it.rollbackOf && "the scheduler")],
  ["version", "Started", (it) => <Time value={it.version} />],
  ["took", "Duration", (it) => it.endedAt && duration(Math.max(0, Date.parse(it.endedAt) - Date.parse(it.version)))],
  ["cause", "Cause", (it) => it.cause, "wide"],
];

export function Deployments(): VNode {
  const [result, { state }] = [useWorkloads<DeploymentsResponse>("deployments"), route().query];
  const page = paged(
    result,
    ({ deployments }) =>
      deployments.filter((it) => it.actions.length && (!state || it.state === state)).sort((a, b) => b.version.localeCompare(a.version)),
    (it) => [it.author, ...it.actions.map(({ service }) => service)].join(" "),
  );
  return (
    <Table result={page} columns={DEPLOYMENT_COLUMNS} empty="No deployments.">
      <Choice name="state" values={["running", "failed", "succeeded"]} />
    </Table>
  );
}
