// The sandbox browser and the file viewer. Both read through the master's proxy.
import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { url, useApi } from "../api";
import { bytes } from "../format";
import { here, type Params, route, update } from "../router";
import { sessionKey } from "../session";
import { Ansi, withoutAnsi } from "./ansi";
import { Card, Empty, Load, Time } from "./basics";
import { type Column, paging, Search, Table } from "./table";

const WINDOW_BYTES = 48 * 1024;

interface Entry {
  path: string;
  mode: string;
  size: number;
  mtime: number;
  uid: string;
}

/** `owner` identifies a task or an agent. Without one, the file is on the master. */
interface FileProps {
  owner?: Params;
  path: string;
}

function endpoint(owner: Params | undefined, name: string): string {
  return `${owner ? "" : "/"}files/${name}`;
}

export function FileView({ owner, path }: FileProps): VNode {
  const size = useApi<{ offset: number }>(endpoint(owner, "read"), { ...owner, path, offset: -1 }, true);
  return (
    <Card
      name={path}
      aside={
        <>
          {route().query.at && "Current content"}
          <Search label="Filter the lines" />
          <a class="button" download href={url(endpoint(owner, "download"), { ...owner, path, session: sessionKey() })}>
            Download
          </a>
        </>
      }
    >
      <Load
        result={size}
        missing={
          !owner?.task_id && path.endsWith("/log")
            ? "No log file is available. Daemons write one only with --log-dir."
            : "The file is unavailable. It may have been garbage-collected, or its agent is no longer registered."
        }
      >
        {({ offset }) => (offset ? <Content owner={owner} path={path} size={offset} /> : <Empty>The file is empty.</Empty>)}
      </Load>
    </Card>
  );
}

function matching(text: string, search: string): string {
  const lines = text.split("\n").filter((it) => withoutAnsi(it).toLowerCase().includes(search.toLowerCase()));
  return lines.join("\n") || `No line in this part of the file matches “${search}”.`;
}

function Content({ owner, path, size }: FileProps & { size: number }): VNode {
  const { position, search } = route().query;
  const last = Math.max(0, size - WINDOW_BYTES);
  const offset = position ? Math.min(Number(position) || 0, last) : last;
  const length = Math.min(WINDOW_BYTES, size - offset);
  const result = useApi<{ data: string }>(endpoint(owner, "read"), { ...owner, path, offset, length }, false);
  const view = useRef<HTMLPreElement>(null);
  const atEnd = useRef(true);
  useLayoutEffect(() => {
    if (!position && atEnd.current) view.current?.scrollTo(0, view.current.scrollHeight);
  }, [result.data]);
  return (
    <Load result={result}>
      {({ data }) => (
        <>
          <pre
            class="log"
            ref={view}
            tabIndex={0}
            onScroll={({ currentTarget: it }) => (atEnd.current = it.scrollHeight - it.scrollTop - it.clientHeight < 20)}
          >
            <Ansi text={search ? matching(data, search) : data} />
          </pre>
          <footer>
            {bytes(offset)}–{bytes(offset + length)} of {bytes(size)}
            {!position && " · following"}
            <div class="end">
              <button disabled={!offset} onClick={() => update({ position: Math.max(0, offset - WINDOW_BYTES) })}>
                Earlier
              </button>
              <button disabled={offset >= last} onClick={() => update({ position: offset + WINDOW_BYTES })}>
                Later
              </button>
              <button onClick={() => update({ position: position ? null : offset })}>{position ? "Follow" : "Pause"}</button>
            </div>
          </footer>
        </>
      )}
    </Load>
  );
}

function open(path: string, file?: string): string {
  return here({ path, file, search: null, offset: null, position: null });
}

function Directory({ owner, path }: FileProps): VNode {
  const result = useApi<Entry[]>("files/browse", { ...owner, path }, true);
  const { search = "", sort, offset, limit } = paging("path");
  const key = sort.replace("-", "") as keyof Entry;
  const entries = result.data
    ?.map((it) => ({ ...it, path: it.path.split("/").at(-1) ?? "" }))
    .filter((it) => it.path.includes(search))
    .sort((a, b) => (a[key] < b[key] ? -1 : 1) * (sort === key ? 1 : -1));
  const columns: Column<Entry>[] = [
    [
      "path",
      "Name",
      (it) => (it.mode.startsWith("d") ? <a href={open(`${path}/${it.path}`)}>{it.path}/</a> : <a href={open(path, it.path)}>{it.path}</a>),
      "wide",
    ],
    ["size", "Size", (it) => bytes(it.size), "numeric"],
    ["mode", "Mode", (it) => <code>{it.mode}</code>],
    ["uid", "Owner", (it) => it.uid],
    ["mtime", "Modified", (it) => <Time value={it.mtime * 1000} />],
  ];
  const data = entries && { total: entries.length, items: entries.slice(offset, offset + limit) };
  return <Table result={{ ...result, data }} columns={columns} sort={sort} empty="The directory is empty." />;
}

export function Browser({ owner }: { owner: Params }): VNode {
  const { path = "", file } = route().query;
  const segments = path.split("/");
  return (
    <div class="stack">
      <nav class="path" aria-label="Path">
        {segments.map((name, i) => (
          <a key={i} class="crumb" href={open(segments.slice(0, i + 1).join("/"))}>
            {name || "sandbox"}
          </a>
        ))}
      </nav>
      {file ? <FileView key={file} owner={owner} path={`${path}/${file}`} /> : <Directory key={path} owner={owner} path={path} />}
    </div>
  );
}
