// Tables. The master searches, sorts and pages; the URL holds the selection.
import type { ComponentChildren as Children, VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { type Result, useCluster } from "../api";
import { megabytes, number, shortIds, title } from "../format";
import { here, link, type Params, route, update } from "../router";
import type { Allocation, OfFramework, OnAgent, Page } from "../types";
import { Badge, Empty, Load, Meter } from "./basics";

const PAGE_SIZE = 25;

export type Column<T> = [key: string, label: string, cell: (row: T) => Children, style?: "numeric" | "wide"];

export const STATE: Column<{ state: string }> = ["state", "State", (it) => <Badge state={it.state} />];
export const ROLE: Column<{ role: string }> = ["role", "Role", (it) => it.role];
export const AGENT: Column<OnAgent> = ["hostname", "Agent", agentLink];
export const FRAMEWORK: Column<OfFramework> = ["framework_name", "Framework", frameworkLink];
export const SHARE: Column<{ share: number }> = [
  "share",
  "Dominant share",
  (it) => (
    <Meter value={it.share} total={100}>
      {it.share.toFixed(1)}%
    </Meter>
  ),
];
export const ALLOCATION: Column<Allocation>[] = [
  ["cpus", "CPUs", (it) => number(it.cpus), "numeric"],
  ["mem", "Memory", (it) => megabytes(it.mem), "numeric"],
];

export function agentLink(it: OnAgent): VNode {
  return <a href={link(["agents", it.agent_id])}>{it.hostname ?? shortIds(it.agent_id)}</a>;
}

export function frameworkLink(it: OfFramework): VNode {
  return <a href={link(["frameworks", it.framework_id])}>{it.framework_name || shortIds(it.framework_id)}</a>;
}

/** A text field that is bound to a URL parameter. */
export function Search({ name = "search", label = "Search" }: { name?: string; label?: string }): VNode {
  const value = route().query[name] ?? "";
  const input = useRef<HTMLInputElement>(null);
  const timer = useRef(0);
  useEffect(() => {
    if (input.current && !timer.current) input.current.value = value;
  }, [value]);
  useEffect(() => () => clearTimeout(timer.current), []);
  const onInput = (): void => {
    clearTimeout(timer.current);
    timer.current = setTimeout(() => {
      timer.current = 0;
      update({ [name]: input.current?.value, offset: null, cursor: null });
    }, 250);
  };
  return <input ref={input} type="search" aria-label={label} placeholder={label} onInput={onInput} />;
}

export function Choice({ name, values, counts }: { name: string; values?: string[]; counts?: Record<string, number> }): VNode {
  return (
    <div class="segments" role="group" aria-label={title(name)}>
      {["", ...(values ?? Object.keys(counts ?? {}))].map((it) => (
        <a key={it} href={here({ [name]: it, offset: null, cursor: null })} aria-current={it === (route().query[name] ?? "")}>
          {title(it || "all")} {counts?.[it]}
        </a>
      ))}
    </div>
  );
}

interface RowsProps<T> {
  columns: Column<T>[];
  empty: string;
  /** The headings sort if it is given. */
  sort?: string;
}

/** On a phone, it wraps the cells of each row, so that none is out of view. */
export function Rows<T>({ columns, rows, sort, empty }: RowsProps<T> & { rows: T[] }): VNode {
  if (!rows.length) return <Empty>{empty}</Empty>;
  const headings = columns.map(([key, label, , style]) => (
    <th
      key={key}
      class={label.startsWith("Action") ? "numeric" : style}
      aria-sort={key && sort === key ? "ascending" : sort === `-${key}` ? "descending" : undefined}
    >
      {sort === undefined || !key ? label : <a href={here({ sort: sort === key ? `-${key}` : key, offset: null })}>{label}</a>}
    </th>
  ));
  return (
    <div class="scroll" tabIndex={0}>
      <table class="list">
        <thead>
          <tr>{headings}</tr>
        </thead>
        <tbody>
          {rows.map((row, i) => (
            <tr key={i}>
              {columns.map(([key, label, cell, style]) => (
                <td key={key} class={style} data-label={label}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

export function paging(defaultSort = ""): { search?: string; sort: string; offset: number; limit: number } {
  const { search, sort = defaultSort, offset } = route().query;
  return { search, sort, offset: Number(offset) || 0, limit: PAGE_SIZE };
}

interface TableProps<T> extends RowsProps<T> {
  children?: Children;
}

export function Table<T>({ result, columns, empty, sort, children }: TableProps<T> & { result: Result<Page<T>> }): VNode {
  const { search, offset } = paging();
  return (
    <section class="card">
      <header>
        <Search />
        {children}
      </header>
      <Load result={result}>
        {({ items, total }) => (
          <>
            <Rows columns={columns} rows={items} sort={sort} empty={search ? `Nothing matches “${search}”.` : empty} />
            {total > 0 && (
              <footer>
                {number(Math.min(total, offset + 1))}–{number(Math.min(total, offset + PAGE_SIZE))} of {number(total)}
                {(offset > 0 || total > PAGE_SIZE) && (
                  <div class="end">
                    <button disabled={!offset} onClick={() => update({ offset: Math.max(0, Math.min(offset, total) - PAGE_SIZE) })}>
                      Previous
                    </button>
                    <button disabled={offset + PAGE_SIZE >= total} onClick={() => update({ offset: offset + PAGE_SIZE })}>
                      Next
                    </button>
                  </div>
                )}
              </footer>
            )}
          </>
        )}
      </Load>
    </section>
  );
}

/** A table of cluster state at the selected moment. */
export function ClusterTable<T>({ endpoint, filter, ...props }: TableProps<T> & { endpoint: string; filter?: Params }): VNode {
  const page = paging(props.sort);
  return <Table {...props} sort={page.sort} result={useCluster<Page<T>>(endpoint, { ...filter, ...page })} />;
}
