// The routes of a service, with their certificates and traffic.
import type { VNode } from "preact";
import { useApi } from "../api";
import { number, sentence } from "../format";
import { Card, Properties, Time } from "./basics";
import { type Column, Rows } from "./table";

interface Route {
  url: string;
  host: string;
  endpoints: number;
}

interface Host {
  name: string;
  issuer: "cluster" | "acme" | "uploaded" | null;
  expiresAt: string | null;
  ordering: boolean;
  failure: string | null;
}

interface Overview {
  hosts: Host[];
  services: { routes: Route[]; traffic: { requests: number; errors: number; p50Ms: number | null; p99Ms: number | null } }[];
  proxies: { hostname: string; problems: string[] }[];
}

const ISSUERS = { cluster: "The cluster's CA", acme: "ACME", uploaded: "Uploaded" };

const COLUMNS: Column<Route & Partial<Host>>[] = [
  ["url", "URL", (it) => (it.host.startsWith("*") ? it.url : <a href={it.url}>{it.url}</a>)],
  ["endpoints", "Instances", (it) => it.endpoints, "numeric"],
  ["issuer", "Certificate", (it) => it.issuer && ISSUERS[it.issuer]],
  ["expires", "Expires", (it) => it.expiresAt && <Time value={it.expiresAt} />],
  ["detail", "Detail", (it) => (it.ordering ? "An order is in progress" : it.failure), "wide"],
];

/** Shows the present state of the ingress for the service `id`. Only the leader has it, and it has no history. */
export function Ingress({ id }: { id: string }): VNode | null {
  const { data } = useApi<Overview>("ingress", { service: id }, true);
  const service = data?.services[0];
  if (!data || !service) return null;
  const { requests, errors, p50Ms, p99Ms } = service.traffic;
  const failing = data.proxies.find((it) => it.problems.length);
  const latency = (ms: number | null): string | false => ms !== null && `${ms.toFixed(1)} ms`;
  const rows = service.routes.map((route) => ({ ...route, ...data.hosts.find((it) => it.name === route.host) }));
  return (
    <>
      {failing && <p class="notice warn">{sentence(`on ${failing.hostname}, ${failing.problems.join("; ")}`)}</p>}
      <Properties
        items={{
          "Requests, last minute": number(requests),
          "Errors (5xx)": number(errors),
          "Median latency": latency(p50Ms),
          "99th percentile": latency(p99Ms),
        }}
      />
      <Card name="Routes">
        <Rows columns={COLUMNS} rows={rows} empty="" />
      </Card>
    </>
  );
}
