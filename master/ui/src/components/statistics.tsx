// Samples a task while the page is open, for an agent that keeps no history, such as one of Apache Mesos.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useApi } from "../api";
import { megabytes, number } from "../format";
import type { Params } from "../router";
import type { Task } from "../types";
import { Card, Empty, Load } from "./basics";
import { Chart } from "./chart";

interface Statistics {
  timestamp: number;
  cpus_user_time_secs?: number;
  cpus_system_time_secs?: number;
  mem_rss_bytes?: number;
}

const cpuSeconds = (it: Statistics): number => (it.cpus_user_time_secs ?? 0) + (it.cpus_system_time_secs ?? 0);

export function LiveUsage({ owner, task }: { owner: Params; task: Task }): VNode {
  const result = useApi<{ statistics?: Statistics }[]>("containers", owner, true);
  const [samples, setSamples] = useState<Statistics[]>([]);
  useEffect(() => {
    const sample = result.data?.[0]?.statistics;
    if (sample) setSamples((old) => [...old.slice(-300).filter((it) => it.timestamp < sample.timestamp), sample]);
  }, [result.data]);
  const rates = samples
    .slice(1)
    .map((it, i) => Math.max(0, cpuSeconds(it) - cpuSeconds(samples[i])) / (it.timestamp - samples[i].timestamp));
  const charts = [
    { name: "cpus", label: "CPU", values: [...rates, ...rates.slice(-1)], format: number, max: task.cpus },
    { name: "mem", label: "Memory", values: samples.map((it) => (it.mem_rss_bytes ?? 0) / 2 ** 20), format: megabytes, max: task.mem },
  ];
  return (
    <div class="tiles">
      {charts.map((it) => (
        <Card
          key={it.name}
          name={`${it.label} usage`}
          aside={task.executor_id === task.task_id ? `${it.format(it.max)} allocated` : "Whole executor"}
        >
          <Load result={result}>
            {() =>
              rates.length ? (
                <Chart times={samples.map((it) => it.timestamp * 1000)} series={[it]} format={it.format} max={it.max} height={120} />
              ) : (
                <Empty>Collecting samples…</Empty>
              )
            }
          </Load>
        </Card>
      ))}
    </div>
  );
}
