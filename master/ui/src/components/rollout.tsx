// The course of a deployment: a chart of the serving instances, and its steps by minute.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { dateTime, duration, sentence } from "../format";
import { here, route } from "../router";
import { plural, shortName } from "../workloads";
import { Card, Legend, Time } from "./basics";

export interface Step {
  index: number;
  time: number;
  kind: string;
  principal: string | null;
  deployment: string | null;
  service: string | null;
  taskIds: string[];
  host: string | null;
  isNew: boolean;
  message: string | null;
}

export interface Sample {
  index: number;
  time: number;
  service: string;
  old: number;
  new: number;
  starting: number;
}

export interface History {
  start: number | null;
  hasEnded: boolean;
  isTruncated: boolean;
  steps: Step[];
  samples: Sample[];
}

const CHARTS_MAX = 8;
/** A minute with more steps shows its first ones, its last ones and those of the deployment itself. */
const MINUTE_STEPS = { first: 5, last: 2 };
const STOPS: Record<string, string> = {
  Outdated: "to be replaced",
  Surplus: "as surplus",
  Unhealthy: "for failing its health check",
  Evacuated: "for a drain",
  Requested: "on request",
  Removed: "with its service",
  Preempted: "by a preemption",
};

function isSelected(index: number): boolean {
  return route().query.at === String(index);
}

/** Returns whether a step lies after the selected moment. */
function isLater({ index, time }: { index: number; time: number }): boolean {
  const { at = "" } = route().query;
  return /^\d+$/.test(at) ? index > Number(at) : time > Date.parse(at);
}

function Lane({
  samples,
  failures,
  span: [start, end],
  cursor,
}: {
  samples: Sample[];
  failures: Step[];
  span: number[];
  cursor?: number;
}): VNode {
  const x = (time: number): number => Math.max(0, Math.min(100, (100 * (time - start)) / (end - start)));
  const peak = Math.max(1, ...samples.map((it) => it.old + it.new + it.starting));
  const area = (height: (it: Sample) => number): string =>
    `M0 100${samples.map((it) => `H${x(it.time)}V${100 - (100 * height(it)) / peak}`).join("")}H100V100Z`;
  const { service } = samples[0];
  const select = (event: MouseEvent): void => {
    const { left, width } = (event.currentTarget as Element).getBoundingClientRect();
    location.assign(here({ at: new Date(start + ((end - start) * (event.clientX - left)) / width).toISOString() }));
  };
  return (
    <div class="course">
      <p>
        <b>{service}</b> <span class="muted">at most {plural(peak, "instance")}</span>
      </p>
      <div>
        <svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label={`Instances of ${service} over time`} onClick={select}>
          <path class="unready" d={area((it) => it.old + it.new + it.starting)} />
          <path class="good" d={area((it) => it.old + it.new)} />
          <path class="earlier" d={area((it) => it.old)} />
        </svg>
        {failures.slice(-200).map((it, i) => (
          <a
            key={i}
            class="mark failure"
            style={{ left: `${x(it.time)}%` }}
            tabIndex={-1}
            title={`${dateTime(it.time)}: ${it.message}`}
            href={here({ at: it.index, task: it.taskIds[0] })}
          />
        ))}
        {cursor !== undefined && cursor <= end && <i style={{ left: `${x(cursor)}%` }} />}
      </div>
    </div>
  );
}

export function Course({
  history: { samples, steps, hasEnded },
  now,
  cursor,
}: {
  history: History;
  now: number;
  cursor?: number;
}): VNode | null {
  if (!samples.length) return null;
  const [start, last] = [samples[0].time, hasEnded ? (steps.at(-1)?.time ?? now) : now];
  // The margin shows the final state.
  const span = [start, last + (hasEnded ? Math.max(100, (last - start) / 25) : 1)];
  const failures = (id: string): Step[] => steps.filter((it) => it.kind === "task-failed" && it.service === id);
  const services = [...new Set(samples.map((it) => it.service))].sort((a, b) => failures(b).length - failures(a).length);
  const legend = { earlier: "Earlier version", good: "New version", unready: "Not serving", bad: "Task failed" };
  return (
    <Card name="Instances over time" aside={<Legend items={legend} />}>
      {services.slice(0, CHARTS_MAX).map((id) => (
        <Lane key={id} samples={samples.filter((it) => it.service === id)} failures={failures(id)} span={span} cursor={cursor} />
      ))}
      <p class="axis">
        <Time value={span[0]} />
        <Time value={(span[0] + span[1]) / 2} />
        <Time value={span[1]} />
      </p>
      {services.length > CHARTS_MAX && <footer>{plural(services.length - CHARTS_MAX, "more service")} not shown</footer>}
    </Card>
  );
}

/** Returns the tone and the text of a step. `id` is the page's deployment. */
function describe(step: Step, id: string, ran?: number): [tone: string, text: string] {
  const { kind, principal, message, isNew, host, service } = step;
  const [own, by] = [step.deployment === id ? "The deployment" : "The rollback", principal ? ` by ${principal}` : ""];
  const instance = `${shortName(step.taskIds[0] ?? "an instance")}${isNew ? "" : " (earlier version)"}`;
  const texts: Record<string, [string, string]> = {
    started: ["info", `The deployment was started${by}`],
    rollback: ["warn", principal ? `The rollback was started${by}` : "The automatic rollback started"],
    succeeded: ["good", `${own} succeeded`],
    failed: ["bad", `${own} failed: ${message}`],
    cancelled: ["warn", `${own} was cancelled${by}`],
    "rolled-back": ["warn", `${own} was ended${by}`],
    superseded: ["warn", `${own} was superseded by a later change${principal ? ` of ${principal}` : ""}`],
    promoted: ["info", `The canaries of ${service} were promoted${by}`],
    finished: ["good", `${service} has reached its definition`],
    launched: ["", `${instance} was launched on ${host}`],
    ready: ["good", `${instance} is serving`],
    healthy: ["good", `${instance} passes its health check again`],
    unhealthy: ["warn", `${instance} fails its health check: ${message}`],
    "task-failed": ["bad", `${instance} failed${ran === undefined ? "" : ` after ${duration(ran)}`} on ${host}: ${message}`],
    withdrawn: ["", `${instance} is stopped ${STOPS[message ?? ""] ?? `(${message})`}`],
    disconnected: ["warn", `${instance} is out of contact with its agent ${host}`],
    reconnected: ["good", `${instance} is in contact again`],
  };
  return texts[kind] ?? ["", sentence(kind)];
}

function Minute({ steps, id, launches, samples }: { steps: Step[]; id: string; launches: Map<string, number>; samples: Sample[] }): VNode {
  const [isOpen, setOpen] = useState(false);
  const { first, last } = MINUTE_STEPS;
  const lastOfInstance = steps.findLastIndex((it) => it.taskIds.length);
  const isShown = (it: Step, i: number): boolean =>
    isOpen || i < first || i > lastOfInstance - last || !it.taskIds.length || isSelected(it.index);
  const shown = steps.map(isShown);
  const [hidden, failed] = [shown.filter((it) => !it).length, steps.filter((it) => it.kind === "task-failed").length];
  const latest = new Map(samples.filter((it) => it.index <= steps[steps.length - 1].index).map((it) => [it.service, it]));
  const sum = (key: "old" | "new"): number => [...latest.values()].reduce((sum, it) => sum + it[key], 0);
  const row = (it: Step, i: number): VNode => {
    const launched = launches.get(it.taskIds[0]);
    const [tone, text] = describe(it, id, launched && it.time - launched);
    return (
      <li
        key={i}
        class={`${tone || "plain"} ${it.deployment ? "major" : ""} ${isLater(it) ? "later" : ""}`}
        aria-current={isSelected(it.index)}
      >
        <a href={here({ at: it.index })} title="View this moment">
          {dateTime(it.time).slice(11)}
        </a>
        <span>
          {text}{" "}
          {(tone === "bad" || it.kind === "unhealthy") && it.taskIds.length > 0 && (
            <a href={here({ task: it.taskIds[0] })} onClick={() => scrollTo(0, 0)}>
              Log
            </a>
          )}
        </span>
      </li>
    );
  };
  const more = (
    <li key="more" class="plain">
      <button onClick={() => setOpen(true)}>Show {plural(hidden, "more step")}</button>
    </li>
  );
  return (
    <section class="minute">
      <h3>
        {dateTime(steps[0].time).slice(0, 16)}
        <span class="muted">
          {failed > 0 && `${plural(failed, "failure")} · `}
          {sum("new")} new and {sum("old")} earlier serving at its end
        </span>
      </h3>
      <ol class="steps">{steps.map((it, i) => (shown[i] ? row(it, i) : i === shown.indexOf(false) && more))}</ol>
    </section>
  );
}

export function Steps({ history: { steps, samples, start, isTruncated }, id }: { history: History; id: string }): VNode {
  const minutes = new Map<number, Step[]>();
  // The journal records the start of a rollback before the end that causes it.
  const reversal = steps.find((it) => it.kind === "rollback")?.index;
  const rank = (it: Step): number => (it.kind === "rollback" ? -1 : it.deployment === id && it.index === reversal ? -2 : 0);
  for (const it of steps.toSorted((a, b) => a.index - b.index || rank(a) - rank(b))) {
    const minute = Math.floor(it.time / 60_000);
    if (!minutes.get(minute)?.push(it)) minutes.set(minute, [it]);
  }
  const launches = new Map(
    steps.filter((it) => it.kind === "launched").flatMap((it) => it.taskIds.map((task) => [task, it.time] as const)),
  );
  return (
    <Card name="Minute by minute" aside="Select a time to view that moment">
      {start === null && <p class="lead muted">The journal no longer has the start of this deployment.</p>}
      {[...minutes].map(([minute, steps]) => (
        <Minute key={minute} steps={steps} id={id} launches={launches} samples={samples} />
      ))}
      {isTruncated && <footer>The deployment is too long to be shown in full. The audit log has every event.</footer>}
    </Card>
  );
}
