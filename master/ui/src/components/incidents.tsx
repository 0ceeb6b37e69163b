// What `mesolith why` prints: problems with their recorded causes, timelines and evidence, and then changes and access.
import { Fragment, type VNode } from "preact";
import { refresh, type Result, useApi } from "../api";
import { dateTime, sentence } from "../format";
import { link, type Params, route } from "../router";
import type { Incident, IncidentReport } from "../types";
import { plural, shortName } from "../workloads";
import { Card, Empty, Header, Load, prose, Time } from "./basics";
import { Search } from "./table";
import { incidentLink, SPANS } from "./timeline";

/** Fetches the incidents of the timeline's span. */
export function useIncidents(params: Params, isEnabled = true): Result<IncidentReport> {
  const period = SPANS[route().query.span ?? ""] ?? Number.MAX_SAFE_INTEGER;
  return useApi(isEnabled ? "incidents" : "", { period, ...params }, false);
}

/** The latest occurrence, or the start of something that lasts. */
const timeOf = (it: Incident): number => (it.count > 1 ? it.last : it.first);

/** A longer list of consequences starts collapsed. */
const OPEN_MAX = 5;

function Item({ it, isAction, isBrief }: { it: Incident; isAction: boolean; isBrief: boolean }): VNode {
  const client = it.principal ?? it.origin;
  const rows = Object.entries({
    [it.is_description ? "Details" : "Cause"]:
      !isAction && (it.cause ? <b>{prose(it.cause, false)}</b> : !isBrief && <span class="badge warn">Unknown</span>),
    Reason: it.reason,
    Task: it.task_id && [shortName(it.task_id), it.host].filter(Boolean).join(" on "),
    ...Object.fromEntries(it.evidence.map(({ source, lines }) => [sentence(source), <pre key={source}>{lines.join("\n")}</pre>])),
  }).filter(([, value]) => value);
  return (
    <li>
      <a title="View the cluster at this moment" href={link([], { at: it.index ?? new Date(timeOf(it)).toISOString() })}>
        <Time value={timeOf(it)} />
      </a>
      <div>
        <a class="name" href={incidentLink(it)}>
          {it.name}
        </a>{" "}
        {prose(it.summary, false)}
        {isAction && client && ` by ${client}`}
        {it.count > 1 && (
          <span class="muted">
            {" "}
            · {it.count} times since <Time value={it.first} />
          </span>
        )}
        {rows.length > 0 && (
          <dl>
            {rows.map(([label, value]) => (
              <Fragment key={label}>
                <dt>{label}</dt>
                <dd>{value}</dd>
              </Fragment>
            ))}
          </dl>
        )}
        {it.timeline && (
          <details open>
            <summary>Before and around it</summary>
            <List items={it.timeline} isBrief />
          </details>
        )}
        {it.concurrent && <List items={it.concurrent} isBrief />}
        {it.consequences && (
          <details open={it.consequences.length <= OPEN_MAX}>
            <summary>Led to {plural(it.consequences.length, "problem")}</summary>
            <List items={it.consequences} />
          </details>
        )}
      </div>
    </li>
  );
}

function List({ items, isAction = false, isBrief = false }: { items: Incident[]; isAction?: boolean; isBrief?: boolean }): VNode {
  if (!items.length) return <Empty>None in this period.</Empty>;
  return <ol class="incidents">{items.map((it, i) => <Item key={i} it={it} isAction={isAction || !!it.is_action} isBrief={isBrief} />)}</ol>;
}

/** Lists the conditions that no cause has, latest first. */
function otherConditions({ causes, conditions }: IncidentReport): Incident[] {
  const key = (it: Incident): string => `${it.kind} ${it.name} ${it.first}`;
  const shown = new Set(causes.flatMap((it) => [it, ...(it.consequences ?? []), ...(it.concurrent ?? [])]).map(key));
  return conditions.filter((it) => !shown.has(key(it))).reverse();
}

/** Without a name, it has a field for one. */
export function Incidents({ name }: { name?: string }): VNode {
  const { query } = route();
  const result = useIncidents({ name: name ?? query.name, at: query.at });
  return (
    <div class="stack">
      <div class="path">
        {!name && <Search name="name" label="Service, job, host or framework" />}
        <button onClick={refresh}>Refresh</button>
        {result.data && <span class="muted">As of {dateTime(result.data.until)} local time. Times inside texts, and those that the command line reads, are in UTC.</span>}
      </div>
      <Load result={result}>
        {(report) => (
          <div class="stack">
            <Card name="What went wrong">
              <List items={report.causes} />
            </Card>
            {otherConditions(report).length > 0 && (
              <Card name="Conditions">
                <List items={otherConditions(report)} />
              </Card>
            )}
            <Card name="Changes and access">
              <List items={[...report.actions].reverse()} isAction />
            </Card>
            {report.warnings.map((text) => (
              <p key={text} class="notice warn" role="status">
                <b>Incomplete.</b> {prose(text)}
              </p>
            ))}
          </div>
        )}
      </Load>
    </div>
  );
}

/** Completes the page of a service or job that does not exist with its history, if it has one. */
export function Former({ name, error }: { name: string; error: string }): VNode {
  const { data } = useIncidents({ name, at: route().query.at, evidence: "false" });
  return (
    <>
      <Header name={name} />
      <p class="notice">{prose(error)}</p>
      {!!data?.actions.length && <Incidents name={name} />}
    </>
  );
}
