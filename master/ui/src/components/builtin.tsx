// What the pages of services and jobs share.
import type { VNode } from "preact";
import { type Result, useCluster } from "../api";
import type { Page } from "../types";
import { paging } from "./table";

/** Reads a route of the typed API at the selected moment. A past state has its `time`. */
export function useWorkloads<T>(...path: string[]): Result<T & { time?: number }> {
  return useCluster(`workloads/${path.map(encodeURIComponent).join("/")}`);
}

/** Searches and pages a list that the master sends whole. */
export function paged<L, T>(result: Result<L>, list: (data: L) => T[], name: (item: T) => string): Result<Page<T>> {
  const { search = "", offset, limit } = paging();
  const found = result.data && list(result.data).filter((it) => name(it).toLowerCase().includes(search.toLowerCase()));
  return { ...result, data: found && ({ items: found.slice(offset, offset + limit), total: found.length } as Page<T>) };
}

export function Field({
  name,
  label,
  ...props
}: {
  name: string;
  label: string;
  type?: string;
  defaultValue?: string;
  required?: boolean;
  placeholder?: string;
}): VNode {
  return (
    <label>
      {label}
      <input name={name} step="any" autocapitalize="off" {...props} />
    </label>
  );
}

export function DefinitionField({ definition }: { definition: object }): VNode {
  return (
    <label>
      Definition
      <textarea name="definition" rows={16} spellcheck={false} defaultValue={JSON.stringify(definition, null, 2)} />
    </label>
  );
}

export function Definition({ definition }: { definition: object }): VNode {
  return (
    <pre class="card definition" tabIndex={0}>
      {JSON.stringify(definition, null, 2)}
    </pre>
  );
}
