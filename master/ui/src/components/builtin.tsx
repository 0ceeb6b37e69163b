// What the pages of services and jobs share.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { stringify } from "yaml";
import { type Result, StatusContext, useApi, useCluster } from "../api";
import type { IngressOverview, Service, Services } from "../responses";
import { route } from "../router";
import type { Page } from "../types";
import type { Editable } from "../workloads";
import { paging } from "./table";

/** The keys that a definition starts with. */
const FIRST = ["id", "name", "instances", "image", "cmd", "command", "schedule", "cpus", "mem", "env", "container"];

/** Reads a route of the typed API at the selected moment. A past state has its `time`. */
export function useWorkloads<T>(...path: string[]): Result<T & { time?: number }> {
  const result = useCluster<T & Partial<Service & Services & { time: number }>>(`workloads/${path.map(encodeURIComponent).join("/")}`);
  // Only the leader knows whose requests fail, and only in the present.
  const [{ data }, status] = [result, useContext(StatusContext)];
  const hasTraffic = path[0] === "services" && (data?.services || data?.template?.routes) && status?.leader && !route().query.at;
  const ingress = useApi<IngressOverview>(hasTraffic && !status.read_only ? "ingress" : "", { service: data?.id }, true).data;
  const failing = new Map(hasTraffic ? ingress?.services.filter((it) => it.failing).map((it) => [it.id, it.failing]) : []);
  if (!data || !failing.size) return result;
  const flag = <S extends { id?: string }>(service: S): S => ({ ...service, failingRequests: failing.get(service.id ?? "") });
  return { ...result, data: { ...flag(data), services: data.services?.map(flag) } };
}

/** Returns the time of a past state, or else the present. */
export function useNow(time?: number): number {
  const status = useContext(StatusContext);
  return time ?? status?.now ?? Date.now();
}

/** Searches, sorts and pages a list that the master sends whole. `keys` has the sort key of each column. */
export function paged<L, T>(
  result: Result<L>,
  list: (data: L) => T[],
  name: (item: T) => string,
  keys: Record<string, (item: T) => string | number> = {},
): Result<Page<T>> {
  const { search = "", sort, offset, limit } = paging();
  const found = result.data && list(result.data).filter((it) => name(it).toLowerCase().includes(search.toLowerCase()));
  const column = sort.replace(/^-/, "");
  if (Object.hasOwn(keys, column)) {
    const key = keys[column];
    found?.sort((a, b) => (Number(key(a) > key(b)) - Number(key(a) < key(b))) * (sort === column ? 1 : -1));
  }
  return { ...result, data: found && ({ items: found.slice(offset, offset + limit), total: found.length } as Page<T>) };
}

/** Writes a definition as YAML, with the main keys first and without unset ones. */
export function toYaml(definition: object): string {
  const rank = (key: string): number => (FIRST.includes(key) ? FIRST.indexOf(key) : FIRST.length);
  const entries = Object.entries(definition).filter(([, value]) => value !== null);
  return stringify(Object.fromEntries(entries.sort(([a], [b]) => rank(a) - rank(b))), { lineWidth: 0 });
}

/** Returns a definition in the format that it was given in, so that editing it loses no field. */
export function documentOf({ hasDocument, definition, spec }: Editable): object {
  return hasDocument ? (definition as object) : spec;
}

export function Definition({ of }: { of: Editable }): VNode {
  return (
    <pre class="card definition" tabIndex={0}>
      {toYaml(documentOf(of))}
    </pre>
  );
}
