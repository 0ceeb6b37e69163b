// The service table.
import type { VNode } from "preact";
import { ActionLink, useMay } from "../components/action";
import { Badge, prose, Time } from "../components/basics";
import { paged, useWorkloads } from "../components/builtin";
import { Choice, type Column, paging, Table } from "../components/table";
import type { ServiceSummary, Services as ServicesResponse } from "../responses";
import { link, route } from "../router";
import { explanation, health, isFailing, serviceLink } from "../workloads";

const SEVERITY = ["down", "failed", "degraded", "starting", "waiting", "running", "removing", "suspended", "idle", "completed", "healthy"];

/** Shows how many instances serve, of any version. */
export function Serving({ serving, desired }: { serving: number; desired: number }): VNode {
  const tone = serving >= desired ? "good" : serving ? "warn" : "bad";
  return (
    <div class={`meter serving ${desired ? tone : ""}`}>
      <span>
        {serving} of {desired} serving
      </span>
      <div class="bar">
        <div style={{ width: `${desired ? Math.min(100, (100 * serving) / desired) : 0}%` }} />
      </div>
    </div>
  );
}

export function ServiceCount({ service }: { service: ServiceSummary }): VNode {
  return service.step || service.state === "completed" ? (
    <span class="muted">{service.step ? "Runs once per deployment" : "Ran to completion"}</span>
  ) : (
    <Serving serving={service.serving} desired={service.desired - service.completed} />
  );
}

/** Returns how a service serves, and the state of its deployment. */
export function states(service: ServiceSummary): [string, string | false] {
  const { state, deployment, updateFailure } = service;
  const running = state === "canary" ? state : isFailing(service) ? "update_failing" : "deploying";
  return [health(service), deployment ? state !== "removing" && running : !!updateFailure && "update_failed"];
}

export const SERVICE_COLUMNS: Column<ServiceSummary>[] = [
  [
    "id",
    "Service",
    (it) => (
      <a class="name" href={serviceLink(it.id)}>
        {it.id}
      </a>
    ),
  ],
  ["state", "State", (it) => <span class="chips">{states(it).map((state) => state && <Badge key={state} state={state} />)}</span>],
  ["serving", "Instances", (it) => <ServiceCount service={it} />],
  ["version", "Changed", (it) => <Time value={it.version} />],
  ["", "Detail", (it) => prose(explanation(it)), "wide"],
];

export function Services(): VNode {
  const [result, may, { state }] = [useWorkloads<ServicesResponse>("services"), useMay(), route().query];
  const page = paged(
    result,
    ({ services }) => services.filter((it) => !state || health(it) === state || (state === "deploying" && it.deployment)),
    (it) => it.id,
    { id: (it) => it.id, state: (it) => SEVERITY.indexOf(health(it)), serving: (it) => it.serving, version: (it) => it.version },
  );
  return (
    <Table
      result={page}
      columns={SERVICE_COLUMNS}
      sort={paging("id").sort}
      empty={state ? "No service has this state." : "No services."}
    >
      <Choice name="state" values={["down", "degraded", "deploying", "healthy"]} />
      <div class="end">{may("define", "") && <ActionLink href={link(["create", "service"])}>Create</ActionLink>}</div>
    </Table>
  );
}
