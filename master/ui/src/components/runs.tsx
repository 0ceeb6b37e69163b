// Draws the runs of jobs on a timeline, and their dependencies as a graph.
import type { VNode } from "preact";
import { dateTime } from "../format";
import type { JobSummary } from "../responses";
import { link, route } from "../router";
import { Card, Empty, Legend, Time, tone } from "./basics";

/** More jobs would be unreadable; the search narrows them. */
const JOBS_MAX = 100;
const NODE = { width: 160, height: 30, columnGap: 50, rowGap: 12, characters: 20 };

export function RunTimeline({ jobs, now }: { jobs: JobSummary[]; now: number }): VNode {
  const shown = jobs.filter((it) => it.runs.length).slice(0, JOBS_MAX);
  const start = Math.min(now - 1000, ...shown.map((it) => Date.parse(it.runs[0].due)));
  const percent = (time: string | null): number => Math.min(100, (100 * ((time ? Date.parse(time) : now) - start)) / (now - start));
  return (
    <Card name="Timeline" aside={<Legend items={{ good: "Succeeded", bad: "Failed", info: "Running", warn: "Waiting" }} />}>
      {!shown.length && <Empty>Nothing has run yet.</Empty>}
      {shown.map(({ name, runs }) => (
        <div class="lane" key={name}>
          <a href={link(["jobs", name])}>{name}</a>
          <div>
            {runs.map(({ number, state, due, startedAt, endedAt }) => {
              const [left, label] = [percent(startedAt ?? due), `Run ${number}: ${state}, due ${dateTime(due)}`];
              const style = { left: `${left}%`, width: `${percent(endedAt) - left}%` };
              return (
                <a
                  key={number}
                  class={`${tone(state)} ${startedAt ? "" : "unstarted"}`}
                  style={style}
                  title={label}
                  aria-label={label}
                  href={link(["jobs", name], { run: number })}
                />
              );
            })}
          </div>
        </div>
      ))}
      {shown.length > 0 && (
        <div class="lane ticks">
          <span />
          <p>
            <Time value={start} />
            <Time value={(start + now) / 2} />
            {route().query.at ? <Time value={now} /> : <span>Now</span>}
          </p>
        </div>
      )}
    </Card>
  );
}

/** Places each job one column to the right of its last parent. */
function layout(jobs: JobSummary[]): Map<string, { x: number; y: number }> {
  const byName = new Map(jobs.map((it) => [it.name, it]));
  const columns = new Map<string, number>();
  const column = (name: string): number => {
    const parents = byName.get(name)?.parents.filter((it) => byName.has(it)) ?? [];
    const found = columns.get(name) ?? Math.max(-1, ...parents.map(column)) + 1;
    columns.set(name, found);
    return found;
  };
  const heights: number[] = [];
  return new Map(
    jobs.map(({ name }) => {
      const row = (heights[column(name)] = (heights[column(name)] ?? -1) + 1);
      return [name, { x: 16 + column(name) * (NODE.width + NODE.columnGap), y: 4 + row * (NODE.height + NODE.rowGap) }];
    }),
  );
}

export function Dependencies({ jobs }: { jobs: JobSummary[] }): VNode {
  const parents = new Set(jobs.flatMap((it) => it.parents));
  const shown = jobs.filter((it) => it.parents.length || parents.has(it.name)).slice(0, JOBS_MAX);
  const places = layout(shown);
  const edge = (parent: string, child: string): VNode | undefined => {
    const [from, to] = [places.get(parent), places.get(child)];
    if (!from || !to) return;
    const [x, y, end, bend] = [from.x + NODE.width, from.y + NODE.height / 2, to.y + NODE.height / 2, NODE.columnGap / 2];
    return <path key={`${parent}/${child}`} d={`M${x} ${y}C${x + bend} ${y} ${to.x - bend} ${end} ${to.x} ${end}l-6 -4m6 4l-6 4`} />;
  };
  const node = ({ name, runs }: JobSummary): VNode => (
    <a
      key={name}
      href={link(["jobs", name])}
      class={tone(runs.at(-1)?.state ?? "")}
      aria-label={`${name}: ${runs.at(-1)?.state ?? "no runs"}`}
    >
      <g transform={`translate(${places.get(name)?.x} ${places.get(name)?.y})`}>
        <rect width={NODE.width} height={NODE.height} rx="7" />
        <text x="10" y="20">
          {name.length > NODE.characters ? `${name.slice(0, NODE.characters - 1)}…` : name}
        </text>
      </g>
    </a>
  );
  const extent = (axis: "x" | "y"): number => Math.max(0, ...[...places.values()].map((it) => it[axis])) + 16;
  return (
    <Card name="Dependencies">
      {shown.length ? (
        <div class="scroll" tabIndex={0}>
          <svg class="graph" width={extent("x") + NODE.width} height={extent("y") + NODE.height}>
            {shown.flatMap((job) => job.parents.map((parent) => edge(parent, job.name)))}
            {shown.map(node)}
          </svg>
        </div>
      ) : (
        <Empty>No job runs after another.</Empty>
      )}
    </Card>
  );
}
