// Charts of the CPU, memory, disk and requests that the agents have recorded, up to the selected moment.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { StatusContext, useApi, useCluster } from "../api";
import { bytes, number } from "../format";
import type { UsageHistory, UsageSample } from "../responses";
import { here, route } from "../router";
import { plural } from "../workloads";
import { Card, Empty, Load, Time } from "./basics";
import { Chart } from "./chart";

const MINUTES = new Map([
  ["15m", 15],
  ["1h", 60],
  ["12h", 720],
  ["24h", 1440],
  ["7d", 10_080],
]);
const DEFAULT_PERIOD = "1h";
const POINTS = 400;
/** Agents take a sample this often, and summarize older ones over five minutes. */
const INTERVAL_MS = 10_000;
const SUMMARY_MS = 300_000;
/** The leader's threshold for failing requests. */
const FAILING_ERRORS_MIN = 5;
const FAILING_SHARE = 0.05;
const MISSING_MAX = 3;

interface Props {
  /** A service, group, job or task. */
  name?: string;
  host?: string;
  /** When the subject ended, if it has. */
  end?: number;
  /** Shown while there are no samples. */
  fallback?: VNode | false;
}

/** Lists the times to draw. Each sample lasts until the next time, and a time without one starts a gap. */
function spread(samples: UsageSample[], { stepMs }: UsageHistory): [number, UsageSample?][] {
  const isSummary = (it: UsageSample, next?: UsageSample): boolean => stepMs < SUMMARY_MS && next?.time === it.time + SUMMARY_MS;
  return samples.flatMap((it, i): [number, UsageSample?][] => {
    const [next, end] = [samples.at(i + 1), it.time + stepMs];
    const closed: [number, UsageSample?][] = [[it.time, it], [end - 1, it]];
    return isSummary(it, next) || next?.time === end || !next ? closed : [...closed, [end]];
  });
}

function Charts({ history, samples }: { history: UsageHistory; samples: UsageSample[] }): VNode {
  const points = spread(samples, history);
  const line = (name: string, label: string, value: (it: UsageSample) => number | null) => ({
    name,
    label,
    values: points.map(([, it]) => (it ? value(it) : null)),
  });
  const sum = (key: "oomKills" | "requests" | "errors"): number => samples.reduce((total, it) => total + it[key], 0);
  const limit = samples.findLast((it) => it.memoryPeakBytes)?.memoryLimitBytes;
  const killed = samples.findLast((it) => it.oomKills);
  const failed = samples.findLast((it) => it.errors >= FAILING_ERRORS_MIN && it.errors >= FAILING_SHARE * it.requests);
  const charts = [
    { name: "CPU usage", aside: "Cores", format: number, max: 0.1, series: [line("cpus", "CPU", (it) => it.cpus)] },
    {
      name: "Memory usage",
      aside: limit ? `Limit ${bytes(limit)} per instance` : "",
      format: bytes,
      max: limit || 2 ** 20,
      series: [line("mem", "Memory", (it) => it.memoryBytes), line("gpus", "Peak of one instance", (it) => it.memoryPeakBytes || null)],
    },
    {
      name: "Disk usage",
      aside: "With volumes",
      format: bytes,
      max: 2 ** 20,
      series: [line("disk", "Disk", (it) => it.diskBytes)],
    },
    sum("requests") > 0 && {
      name: "Requests",
      aside: `${number(sum("errors"))} of ${number(sum("requests"))} failed`,
      format: number,
      max: 2,
      series: [line("cpus", "Requests", (it) => it.requests), line("bad", "Errors (5xx)", (it) => it.errors)],
    },
  ];
  return (
    <div class="stack">
      {killed && (
        <p class="notice warn">
          {plural(sum("oomKills"), "OOM kill")} in this period, the last after <Time value={killed.time} />.
        </p>
      )}
      {failed && (
        <p class="notice warn">
          Requests were failing in this period, most recently after <Time value={failed.time} />.
        </p>
      )}
      <div class="tiles usage">
        {charts.map(
          (it) =>
            it && (
              <Card key={it.name} name={it.name} aside={it.aside}>
                <Chart times={points.map(([time]) => time)} series={it.series} format={it.format} max={it.max} height={120} />
              </Card>
            ),
        )}
      </div>
    </div>
  );
}

function History({ name, host, end, fallback }: Props): VNode {
  const { period = DEFAULT_PERIOD } = route().query;
  const params = { name, host, by: "total", points: POINTS, last: (MINUTES.get(period) ?? 60) * 60_000, until: end && Math.ceil(end) };
  const result = useApi<UsageHistory>("usage", params, !end && INTERVAL_MS);
  if (fallback && !result.loading && !result.data?.series.length) return fallback;
  return (
    <section class="stack" aria-label="Usage">
      <header class="heading">
        <h2>Usage</h2>
        <div class="segments end" role="group" aria-label="Period">
          {[...MINUTES.keys()].map((it) => (
            <a key={it} href={here({ period: it })} aria-current={it === period}>
              {it}
            </a>
          ))}
        </div>
      </header>
      <Load result={result}>
        {(history) =>
          history.series.length ? <Charts history={history} samples={history.series[0].samples} /> : <Empty>No samples in this period.</Empty>
        }
      </Load>
      {!!result.data?.missing.length && (
        <p class="muted">
          Without the samples of {plural(result.data.missing.length, "agent")}:{" "}
          {result.data.missing
            .slice(0, MISSING_MAX)
            .map((it) => `${it.hostname} (${it.cause})`)
            .join(", ")}
        </p>
      )}
    </section>
  );
}

export function Usage(props: Props): VNode | null {
  const [status, { at }] = [useContext(StatusContext), route().query];
  // A time can be much later than the last entry before it.
  const stated = at?.endsWith("Z") ? Date.parse(at) : NaN;
  const entry = useCluster<{ time: number }>(at && !stated ? "summary" : "").data;
  const moment = at ? stated || entry?.time : undefined;
  if (!status || status.read_only || (at && !moment)) return null;
  // Without `may`, the request would make the browser ask for a password.
  if (status.may === null || !status.leader) return props.fallback || null;
  return <History {...props} end={props.end ?? moment} />;
}
