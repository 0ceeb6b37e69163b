// Small presentational components.
import type { ComponentChildren as Children, VNode } from "preact";
import { useEffect } from "preact/hooks";
import { type Result, useCluster } from "../api";
import { dateTime, RESOURCES, sentence, title } from "../format";
import { link, route } from "../router";
import type { Page } from "../types";
import { plural } from "../workloads";

const TONES = Object.entries({
  good: /^(TASK_RUNNING|ACTIVE|LEADER|OFFERED|NEXT|healthy|added|serving|succeeded|completed)$/,
  bad: /FAILED|FAILING|UNSATISFIABLE|ERROR|LOST|GONE|DROPPED|UNREACHABLE|UNHEALTHY|DOWN|LIMIT|removed|_(stalled|behind|overdue|expired|unavailable|conflicting)$/i,
  warn: /_(back|off|cloned|unconfirmed)$|DRAIN|DEACTIVATED|DISCONNECTED|RECOVERED|KILLING|REFUSED|GUARANTEES|CONSTRAINTS|degraded|disconnected|restarted|rolled-back|canary|retrying|queued|waiting/,
  info: /STAGING|STARTING|FINISHED|FOLLOWER|changed|volume|deploying|running|staging|starting|saving|restoring/,
});

export function tone(state: string): string {
  return TONES.find(([, pattern]) => pattern.test(state))?.[0] ?? "";
}

/** Shows a message of the master as a sentence, with its commands and keys as code. */
export function prose(text?: string | null, isStart = true): Children {
  if (!text) return null;
  const parts = (isStart ? sentence(text) : text).split(/`([^`\n]+)`/);
  return parts.map((part, i) => (i % 2 ? <code key={i}>{part}</code> : part));
}

export function Badge({ state }: { state: string }): VNode {
  return <span class={`badge ${tone(state)}`}>{title(state).replace("-", " ")}</span>;
}

export function Time({ value }: { value: number | string }): VNode {
  const text = dateTime(value);
  return <time title={new Date(value).toJSON()}>{text.replace(dateTime(Date.now()).slice(0, 11), "")}</time>;
}

interface HeaderProps {
  name: string;
  parent?: string;
  state?: string | (string | false)[];
  children?: Children;
}

export function Header({ name, parent, state, children }: HeaderProps): VNode {
  useEffect(() => {
    document.title = `${name} · Mesolith`;
  }, [name]);
  return (
    <header class="heading">
      {parent && (
        <a class="crumb" href={link([parent])}>
          {title(parent)}
        </a>
      )}
      <h1>{name}</h1>
      {[state].flat().map((it) => it && <Badge key={it} state={it} />)}
      <div class="end">{children}</div>
    </header>
  );
}

export function Card({ name, aside, children }: { name: string; aside?: Children; children: Children }): VNode {
  return (
    <section class="card">
      <header>
        <h2>{name}</h2>
        <div class="end muted">{aside}</div>
      </header>
      {children}
    </section>
  );
}

/** Explains colors. The keys are classes that set `--tone`. */
export function Legend({ items }: { items: Record<string, string> }): VNode {
  return (
    <span class="key">
      {Object.entries(items).map(([tone, label]) => (
        <span key={tone} class={tone}>
          {label}
        </span>
      ))}
    </span>
  );
}

export function Empty({ children }: { children: Children }): VNode {
  return <p class="empty">{children}</p>;
}

/** Shows a result's data, its error, or that it is loading. */
export function Load<T>({ result, missing, children }: { result: Result<T>; missing?: string; children: (data: T) => Children }): VNode {
  const { data, error, loading } = result;
  return (
    <div class="load" aria-busy={loading}>
      {error &&
        (error.status === 404 ? (
          <Empty>{missing ?? prose(error.message)}</Empty>
        ) : (
          <p class="notice bad" role="alert">
            {prose(error.message)}
          </p>
        ))}
      {data === undefined ? !error && <Empty>Loading…</Empty> : children(data)}
    </div>
  );
}

export function Meter({ value, total, children }: { value: number; total: number; children?: Children }): VNode {
  const percent = total ? Math.min(100, (100 * value) / total) : 0;
  return (
    <div class="meter">
      {children}
      <div class="bar">
        <div class={percent >= 90 ? "full" : ""} style={{ width: `${percent}%` }} />
      </div>
    </div>
  );
}

/** Links to the volumes of an agent or the cluster. Their disk space is reserved even while it is not allocated to a task. */
function VolumesLink({ agent }: { agent?: string }): VNode | null {
  const total = useCluster<Page<object>>("reservations", { kind: "volume", agent_id: agent, limit: 1 }).data?.total;
  const href = link(agent ? ["agents", agent] : ["reservations"], { tab: agent && "reservations", kind: "volume" });
  return total ? <a href={href}>{plural(total, "volume")}</a> : null;
}

export function ResourceCards({ allocated, total, agent }: { allocated: number[]; total: number[]; agent?: string }): VNode {
  return (
    <div class="tiles">
      {RESOURCES.map(
        ({ name, label, format }, i) =>
          (name !== "gpus" || total[i] > 0) && (
            <div class={`card tile ${name}`} key={name}>
              <div class="caption muted">
                {label} allocated to tasks {name === "disk" && <VolumesLink agent={agent} />}
              </div>
              <Meter value={allocated[i]} total={total[i]}>
                <strong>{total[i] ? Math.round((100 * allocated[i]) / total[i]) : 0}%</strong>
                <span class="muted">
                  {format(allocated[i])} of {format(total[i])}
                </span>
              </Meter>
            </div>
          ),
      )}
    </div>
  );
}

export function Properties({ items }: { items: Record<string, Children> }): VNode {
  return (
    <dl class="card properties">
      {Object.entries(items).map(
        ([name, value]) =>
          value && (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </dl>
  );
}

export function Chips({ text, separator = ";" }: { text: string; separator?: string }): VNode {
  return (
    <span class="chips">
      {text.split(separator).map((it) => (
        <code key={it}>{it}</code>
      ))}
    </span>
  );
}

/** A tab without content is left out. */
export function Tabs({ tabs: all }: { tabs: [id: string, label: string, content: Children][] }): VNode {
  const tabs = all.filter(([, , content]) => content);
  const { path, query } = route();
  const [current, , content] = tabs.find(([id]) => id === query.tab) ?? tabs[0];
  return (
    <>
      <nav class="tabs" aria-label="Sections">
        {tabs.map(([tab, label]) => (
          <a key={tab} href={link(path, { tab, launched: query.launched })} aria-current={tab === current}>
            {label}
          </a>
        ))}
      </nav>
      <div key={current}>{content}</div>
    </>
  );
}
