// What the pages of services and jobs share.
import type { ComponentChildren as Children, VNode } from "preact";
import { useContext } from "preact/hooks";
import { type Result, StatusContext } from "../api";
import { here, route } from "../router";
import type { Page } from "../types";
import { Empty } from "./basics";
import { paging } from "./table";

/** The built-in scheduler's APIs serve only the leader's present state. */
export function Present({ children }: { children: Children }): VNode | null {
  const status = useContext(StatusContext);
  if (status?.read_only) return <Empty>A journal copy shows services and jobs only in the audit log.</Empty>;
  if (!route().query.at) return status ? <>{children}</> : null;
  return (
    <Empty>
      Services and jobs are shown for <a href={here({ at: null })}>the present</a> only. The audit log has their history.
    </Empty>
  );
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
