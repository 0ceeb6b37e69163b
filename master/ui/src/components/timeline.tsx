// The timeline above every page. It selects a moment, or the two ends of a diff.
import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { get } from "../api";
import { dateTime } from "../format";
import { here, link, route, update } from "../router";
import type { Incident, Sample } from "../types";
import { Failure, useAttempt } from "./form";

export const SPANS: Record<string, number | undefined> = { "15m": 900_000, "1h": 3_600_000, "24h": 86_400_000, "7d": 604_800_000 };

/** The page's clock is as old as its last poll. */
const SKEW_MS = 5000;

export function incidentLink({ object, name }: Incident): string {
  return link(["incidents"], { name: ["service", "job", "host", "framework"].includes(object) ? name : null, at: null });
}

function marks(samples: Sample[]): { sample: Sample; kind: string; text: string }[] {
  return samples.slice(1).flatMap((sample, i) => {
    const [failed, lost] = [sample.failed_tasks - samples[i].failed_tasks, sample.lost_agents - samples[i].lost_agents];
    return [
      ...(failed > 0 ? [{ sample, kind: "failure", text: `${failed} failed ${failed > 1 ? "tasks" : "task"}` }] : []),
      ...(lost > 0 ? [{ sample, kind: "loss", text: `${lost} lost ${lost > 1 ? "agents" : "agent"}` }] : []),
      ...(sample.elected !== samples[i].elected ? [{ sample, kind: "failover", text: "Leader failover" }] : []),
    ];
  });
}

/** Converts a moment to a time. For an index, this is the time of the nearest earlier sample. */
function timeOf(moment: string | undefined, samples: Sample[]): number | undefined {
  if (!moment) return undefined;
  return /^\d+$/.test(moment)
    ? (samples.findLast((it) => it.index <= Number(moment)) ?? samples[0])?.time
    : (/^\d{4}-\d\d-\d\d(T|$)/.test(moment) && Date.parse(moment)) || undefined;
}

/** Adds the browser's offset to a time of the form that the pages show. The master reads all others, in UTC by default. */
function withOffset(text: string, now: number): string {
  const [, date = dateTime(now).slice(0, 10), clock = "23:59:59"] = /^(\d{4}-\d\d-\d\d)?[ T]?(\d?\d:\d\d(?::\d\d)?)?$/.exec(text) ?? [];
  if (!text.includes(date) && !text.endsWith(clock)) return text;
  const local = `${date}T${clock.replace(/^\d:/, "0$&")}`;
  const minutes = -new Date(local).getTimezoneOffset() || 0;
  return `${local}${minutes < 0 ? "-" : "+"}${new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16)}`;
}

/** Selects the moment that a text names, once the master has read it. */
async function goTo(text: string, now: number): Promise<void> {
  if (!text || text === "now") return location.assign(here({ at: null, cursor: null }));
  const at = withOffset(text, now);
  // A date without a time ends in the future all day.
  const isToday = text === dateTime(now).slice(0, 10);
  const time = timeOf(at, []);
  if ((time && time > now + SKEW_MS && !isToday) || /^(in |\+)/.test(text)) throw new Error(`${text} is in the future.`);
  const { index } = await get<{ index: number }>("summary", { at }).catch((error: Error) => {
    throw new Error(error.message.replace("invalid parameter 'at': ", ""));
  });
  // An age would name another moment at each request.
  location.assign(here({ at: time && !isToday ? at : index, cursor: null }));
}

function Handle({ name, label, value, start, end }: { name: string; label: string; value: number; start: number; end: number }): VNode {
  const [dragged, setDragged] = useState<number>();
  const timer = useRef(0);
  useEffect(() => setDragged(undefined), [route().query[name]]);
  const time = dragged ?? value;
  const move = (position: number): void => {
    const time = start + ((end - start) * position) / 500;
    setDragged(position < 500 ? time : undefined);
    clearTimeout(timer.current);
    timer.current = setTimeout(
      () => update({ [name]: position === 500 && name === "at" ? null : new Date(time).toISOString(), offset: null, cursor: null }),
      80,
    );
  };
  return (
    <input
      type="range"
      aria-label={label}
      aria-valuetext={dateTime(time)}
      max={500}
      value={Math.round((500 * (time - start)) / (end - start))}
      onInput={(event) => move(event.currentTarget.valueAsNumber)}
    />
  );
}

export function Timeline({
  samples,
  start,
  end,
  readOnly,
  note,
  incidents,
}: {
  samples: Sample[];
  start: number;
  end: number;
  readOnly: boolean;
  note?: string;
  incidents: Incident[];
}): VNode {
  const { path, query } = route();
  // Only a narrow screen collapses it.
  const [isOpen, setOpen] = useState(false);
  const { error, attempt } = useAttempt();
  useEffect(() => attempt(() => {}), [path.join(), query.at]);
  const comparing = path[0] === "changes";
  const [at, from] = [timeOf(query.at, samples), timeOf(query.from, samples) ?? start];
  const x = (time: number): number => Math.max(0, Math.min(100, (100 * (time - start)) / (end - start)));
  const peak = Math.max(1, ...samples.map((it) => it.tasks));
  const outline = samples.map((it) => `H${x(it.time)}V${100 - (80 * it.tasks) / peak}`).join("");
  const [left, right] = [comparing ? x(from) : 0, x(at ?? end)].sort((a, b) => a - b);
  const viewed = at && at > end + SKEW_MS ? "Future time: showing the latest state" : "Viewing the past";
  return (
    <section class={`timeline ${query.at ? "past" : ""} ${isOpen || comparing ? "" : "collapsed"}`} aria-label="Timeline">
      <div class="controls">
        <span class={`badge ${query.at ? "warn" : readOnly ? "info" : "good"}`}>
          {query.at ? viewed : readOnly ? "End of journal" : "Live"}
        </span>
        <input
          key={query.at}
          class="moment"
          aria-label="Go to a time or journal index"
          placeholder="Go to time or index…"
          defaultValue={/^\d+$/.test(query.at ?? "") ? `entry ${query.at}` : at ? dateTime(at) : query.at}
          onChange={({ currentTarget: { value } }) => attempt(() => goTo(value.replace("entry", "").trim(), end))}
        />
        {query.at && (
          <a class="button" href={here({ at: null, cursor: null })}>
            {readOnly ? "Go to end" : "Back to live"}
          </a>
        )}
        {query.at && !comparing && (
          <a class="button" href={link(["changes"], { from: query.at, at: null })}>
            Changes since
          </a>
        )}
        <button class="narrow" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          Timeline
        </button>
        <div class="end">
          <span class="legend">
            <i class="mark incident" /> Incident
            <i class="mark failure" /> Task failure <i class="mark loss" /> Agent lost <i class="mark failover" /> Failover
          </span>
          <div class="segments">
            {[...Object.keys(SPANS), ""].map((span) => (
              <a key={span} href={here({ span })} aria-current={span === (query.span ?? "")}>
                {span || "All"}
              </a>
            ))}
          </div>
        </div>
      </div>
      <Failure error={error} />
      <div class={`track ${comparing ? "comparing" : ""}`}>
        <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
          <path d={`M0 100${outline}H100V100Z`} />
          <rect x={left} width={right - left} height="100" />
        </svg>
        {comparing && <Handle name="from" label="Compare from" value={from} start={start} end={end} />}
        <Handle name="at" label="Moment" value={at ?? end} start={start} end={end} />
        {marks(samples).map(({ sample, kind, text }) => (
          <a
            key={kind + sample.index}
            class={`mark ${kind}`}
            style={{ left: `${x(sample.time)}%` }}
            tabIndex={-1}
            title={`${text}, ${dateTime(sample.time)}`}
            href={here({ at: new Date(sample.time).toISOString(), cursor: null })}
          />
        ))}
        {incidents.map((it, i) => (
          <a
            key={i}
            class="mark incident"
            style={{ left: `${x(it.first)}%` }}
            tabIndex={-1}
            title={`${it.name} ${it.summary}. Cause: ${it.cause ?? "unknown"}`}
            href={incidentLink(it)}
          />
        ))}
      </div>
      <div class="scale">
        <span>{dateTime(start)}</span>
        <span>{note ?? (comparing ? "Drag the two handles to compare" : "Drag to view any past moment")}</span>
        <span>{dateTime(end)}</span>
      </div>
    </section>
  );
}
