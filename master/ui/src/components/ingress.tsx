// The routes of services, with their certificates and traffic.
import type { VNode } from "preact";
import { useApi } from "../api";
import { number } from "../format";
import type { IngressHost, IngressOverview, IngressRoute, Traffic as TrafficResponse } from "../responses";
import { Card, prose, Time } from "./basics";
import { type Column, Rows } from "./table";

/** Traffic is counted per service, so only its first route has it. */
type Row = IngressRoute & Partial<IngressHost> & Partial<TrafficResponse>;

const ISSUERS: Record<string, string> = { cluster: "The cluster's CA", acme: "ACME", uploaded: "Uploaded" };

const latency = (ms?: number | null): string | false => typeof ms === "number" && `${ms.toFixed(1)} ms`;

function certificate({ issuer, expiresAt, ordering, failure }: Row): VNode {
  return (
    <>
      {issuer && ISSUERS[issuer]}
      {expiresAt && (
        <>
          , until <Time value={expiresAt} />
        </>
      )}
      <div>{ordering ? "An order is in progress" : failure}</div>
    </>
  );
}

const COLUMNS: Column<Row>[] = [
  ["url", "URL", (it) => (it.host.startsWith("*") ? it.url : <a href={it.url}>{it.url}</a>)],
  ["endpoints", "Instances", (it) => it.endpoints, "numeric"],
  ["requests", "Requests", (it) => it.requests !== undefined && number(it.requests), "numeric"],
  ["errors", "Errors (5xx)", (it) => it.errors !== undefined && number(it.errors), "numeric"],
  ["p50", "Median", (it) => latency(it.p50Ms), "numeric"],
  ["p99", "99th percentile", (it) => latency(it.p99Ms), "numeric"],
  ["certificate", "Certificate", certificate, "wide"],
];

/** Shows the present state of the ingress for some services. Only the leader has it, and it has no history. */
export function Traffic({ services }: { services: string[] }): VNode | null {
  const { data, error } = useApi<IngressOverview>("ingress", { service: services.length === 1 ? services[0] : null }, true);
  const rows = data?.services
    .filter((it) => services.includes(`/${it.id.replace(/^\//, "")}`))
    .flatMap(({ routes, traffic }) =>
      routes.map((route, i) => ({ ...route, ...data.hosts.find((it) => it.name === route.host), ...(!i && traffic) })),
    );
  if (!data || !rows?.length) return null;
  const failing = data.proxies.find((it) => it.problems.length);
  return (
    <>
      {failing && <p class="notice warn">{prose(`on ${failing.hostname}, ${failing.problems.join("; ")}`)}</p>}
      <Card name="Routes and traffic" aside={error ? `Outdated: ${error.message}` : "Each service's last minute"}>
        <Rows columns={COLUMNS} rows={rows} empty="" />
      </Card>
    </>
  );
}
