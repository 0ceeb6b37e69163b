// The audit log, and the changes between two moments.
import type { ComponentChildren, VNode } from "preact";
import { refresh, useApi } from "../api";
import { Badge, Load, prose, Time } from "../components/basics";
import { Choice, type Column, paging, Rows, Search, Table } from "../components/table";
import { named, type Names, title } from "../format";
import { link, type Params, route, update } from "../router";
import type { Fields, Page } from "../types";

type Line = Fields & { index: number; time?: string; event: string; principal?: string; origin?: string };
type Change = Fields & { kind: string; before: Fields | null; after: Fields | null };
type Place = { index: number; time: string | null };

const ROUTINE = [
  "OffersMade",
  "OffersAccepted",
  "OffersDeclined",
  "OffersFiltered",
  "TaskAcknowledged",
  "CallRemembered",
  "RequestCompleted",
  "JournalBlank",
];
const ENVELOPE = ["index", "term", "committed", "time", "cause", "principal", "origin", "event", "uuid", "kind", "before", "after"];
const FILTERS = ["principal", "service", "job", "task", "framework", "agent", "role"];

function text(value: Fields[string], names?: Names): string {
  const all = [value].flat();
  return named(all.slice(0, 8).join(", "), names) + (all.length > 8 ? ` and ${all.length - 8} more` : "") || "none";
}

/** The path of a field in a definition is shown as it is written. */
function label(name: string): string {
  return name.startsWith("definition.") ? name.replace("definition.", "") : name.replace("_id", "").replaceAll("_", " ");
}

/** Returns the page that a field refers to. */
function pathOf(name: string, all: Fields): string[] | undefined {
  const id = String(all[name]);
  if (name === "service") return ["services", ...id.split("/").filter(Boolean)];
  if (name === "task_id") return all.framework_id ? ["tasks", String(all.framework_id), id] : undefined;
  return { framework_id: ["frameworks", id], agent_id: ["agents", id], job: ["jobs", id] }[name];
}

/** Lists fields, with their old values if `before` is given. Ids link to their pages at index `at`. */
function fields(all: Fields, names?: Names, at?: number, before?: Fields | null): VNode {
  const value = (name: string): ComponentChildren => {
    const path = pathOf(name, all);
    return path ? <a href={link(path, { at })}>{text(all[name], names)}</a> : text(all[name], names);
  };
  return (
    <div class="fields">
      {Object.keys(all)
        .filter((name) => !ENVELOPE.includes(name) && name !== "definition")
        .map((name) => (
          <span key={name}>
            <span class="muted">{label(name)}</span>{" "}
            {before && !(name === "author" && before.author === all.author) ? (
              <>
                <del>{text(before[name])}</del> → <ins>{value(name)}</ins>
              </>
            ) : (
              value(name)
            )}
          </span>
        ))}
      {all.definition && (
        <details>
          <summary>Definition</summary>
          <pre>{JSON.stringify(JSON.parse(String(all.definition)), null, 2)}</pre>
        </details>
      )}
    </div>
  );
}

const lineColumns = (names: Names): Column<Line>[] => [
  [
    "index",
    "Entry",
    (it) => (
      <a title="Show what this entry changed" href={link(["changes"], { from: Math.max(0, it.index - 1), at: it.index })}>
        {it.index}
      </a>
    ),
    "numeric",
  ],
  ["time", "Time", (it) => it.time && <Time value={it.time} />],
  ["event", "Event", (it) => <span class="name">{it.event}</span>],
  ["principal", "By", (it) => [it.principal, it.origin].filter(Boolean).join(" from ")],
  ["fields", "Details", (it) => fields(it, names, it.index), "wide"],
];

/** Explains an empty result that is due to a filter value that nothing has. */
function UnknownNames({ filter }: { filter: Params }): VNode {
  const { data, loading } = useApi<{ unknown: { message: string }[] }>("resolve", filter, false);
  return (
    <>
      {!loading &&
        data?.unknown.map(({ message }) => (
          <p key={message} class="notice warn" role="status">
            {prose(message)}
          </p>
        ))}
    </>
  );
}

export function Events({ filter = {} }: { filter?: Params }): VNode {
  const { query } = route();
  const { event, cursor, routine } = query;
  const typed = Object.fromEntries(FILTERS.map((name) => [name, query[name]]));
  const result = useApi<{ items: Line[]; next: string | null; first: number; events: string[]; names: Names }>(
    "log",
    { ...typed, ...filter, event, cursor, order: "desc", to: query.at, workloads: "true", exclude: routine ? null : ROUTINE },
    false,
  );
  return (
    <section class="card">
      <header class="filters">
        <select aria-label="Event" value={event ?? ""} onChange={(it) => update({ event: it.currentTarget.value, cursor: null })}>
          <option value="">All events</option>
          {result.data?.events.toSorted().map((it) => (
            <option key={it}>{it}</option>
          ))}
        </select>
        {FILTERS.map((name) => !filter[name] && <Search key={name} name={name} label={title(name)} />)}
        <label class="check" title="Offers and acknowledgements">
          <input type="checkbox" checked={!!routine} onChange={() => update({ routine: routine ? null : 1, cursor: null })} />
          Routine events
        </label>
        <button class="end" onClick={refresh}>
          Refresh
        </button>
      </header>
      <Load result={result}>
        {({ items, next, first, names }) => (
          <>
            {!items.length && Object.values(typed).some(Boolean) && <UnknownNames filter={typed} />}
            <Rows
              columns={lineColumns(names)}
              rows={items}
              empty={next ? "No matches in this part of the history. Select Older to continue." : "No matching events."}
            />
            <footer>
              History begins at entry {first}
              <div class="end">
                <button disabled={!cursor} onClick={() => update({ cursor: null })}>
                  Newest
                </button>
                <button disabled={!next} onClick={() => update({ cursor: next })}>
                  Older
                </button>
              </div>
            </footer>
          </>
        )}
      </Load>
    </section>
  );
}

export function Changes({ first }: { first: number }): VNode {
  const { from = first, at, kind } = route().query;
  const result = useApi<Page<Change> & { before: Place; after: Place; names: Names; counts: Record<string, number> }>(
    "diff",
    { from, to: at, kind, workloads: "true", ...paging() },
    false,
  );
  const { before, after, counts, names } = result.data ?? {};
  const index = (it: Change): number | undefined => (it.after ? after : before)?.index;
  const columns: Column<Change>[] = [
    ["change", "Change", (it) => <Badge state={!it.before ? "added" : it.after ? "changed" : "removed"} />],
    ["name", "Object", (it) => fields(it, names, index(it))],
    ["fields", "Details", (it) => fields(it.after ?? it.before ?? {}, names, index(it), it.after && it.before), "wide"],
  ];
  const place = (it: Place): VNode => (
    <b>
      {it.time && <Time value={it.time} />} (entry {it.index})
    </b>
  );
  return (
    <>
      {before && after && (
        <p class="muted">
          From {place(before)} to {place(after)}
        </p>
      )}
      <Table result={result} columns={columns} empty="Nothing changed.">
        <Choice name="kind" counts={counts} />
      </Table>
    </>
  );
}
