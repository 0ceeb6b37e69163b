// The CPU and memory that the tasks of some services use, sampled while the page is open.
import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type ApiError, get, POLL_MS } from "../api";
import { megabytes, number } from "../format";
import type { Task } from "../types";
import { Card, Empty } from "./basics";
import { Chart } from "./chart";
import { useTasks } from "./logs";

/** Each task costs a request to its agent. */
const TASKS_MAX = 20;
const SAMPLES_MAX = 300;

export interface Statistics {
  timestamp: number;
  cpus_user_time_secs?: number;
  cpus_system_time_secs?: number;
  mem_rss_bytes?: number;
}

interface Sample {
  time: number;
  cpus: number;
  mem: number;
}

export const cpuSeconds = (it: Statistics): number => (it.cpus_user_time_secs ?? 0) + (it.cpus_system_time_secs ?? 0);

function useSamples(tasks: Task[]): { samples: Sample[]; error?: string } {
  const [state, setState] = useState<{ samples: Sample[]; error?: string }>({ samples: [] });
  const latest = useRef(tasks);
  latest.current = tasks;
  useEffect(() => {
    let [before, timer, isStopped] = [new Map<string, Statistics>(), 0, false];
    const round = async (): Promise<void> => {
      const [now, sample] = [new Map<string, Statistics>(), { time: Date.now(), cpus: 0, mem: 0 }];
      let error: string | undefined;
      const read = async ({ framework_id, task_id }: Task): Promise<void> => {
        const own = (await get<{ statistics?: Statistics }[]>("containers", { framework_id, task_id }))[0]?.statistics;
        const earlier = before.get(task_id);
        if (!own) return;
        now.set(task_id, own);
        sample.mem += (own.mem_rss_bytes ?? 0) / 2 ** 20;
        if (earlier && own.timestamp > earlier.timestamp)
          sample.cpus += Math.max(0, cpuSeconds(own) - cpuSeconds(earlier)) / (own.timestamp - earlier.timestamp);
      };
      await Promise.all((document.hidden ? [] : latest.current).map((it) => read(it).catch((cause: ApiError) => (error = cause.message))));
      if (isStopped) return;
      const added = before.size && now.size ? [sample] : [];
      setState((old) => ({ samples: [...old.samples, ...added].slice(-SAMPLES_MAX), error }));
      before = now;
      timer = setTimeout(round, POLL_MS);
    };
    round();
    return () => {
      isStopped = true;
      clearTimeout(timer);
    };
  }, []);
  return state;
}

function Charts({ running }: { running: Task[] }): VNode {
  // The tasks of a pod share the statistics of their executor.
  const measured = [...new Map(running.map((it) => [it.executor_id, it])).values()];
  const executors = measured.slice(0, TASKS_MAX).map((it) => it.executor_id);
  const { samples, error } = useSamples(measured.slice(0, TASKS_MAX));
  const charts = [
    { name: "cpus", label: "CPU", format: number },
    { name: "mem", label: "Memory", format: megabytes },
  ] as const;
  return (
    <div class="tiles">
      {charts.map(({ name, label, format }) => {
        const allocated = running.filter((it) => executors.includes(it.executor_id)).reduce((sum, it) => sum + it[name], 0);
        const series = [{ name, label, values: samples.map((it) => it[name]) }];
        return (
          <Card
            key={name}
            name={`${label} usage`}
            aside={`${format(allocated)} allocated${measured.length > TASKS_MAX ? ` to the newest ${TASKS_MAX}` : ""}`}
          >
            {samples.length > 1 ? (
              <Chart times={samples.map((it) => it.time)} series={series} format={format} max={allocated} height={100} />
            ) : (
              <Empty>{error ?? "Collecting samples…"}</Empty>
            )}
            {error && samples.length > 1 && <footer>Some tasks are missing: {error}</footer>}
          </Card>
        );
      })}
    </div>
  );
}

export function Usage({ prefix, services }: { prefix: string; services: string[] }): VNode | null {
  const running = useTasks(prefix, services, "active").tasks.filter((it) => it.state === "TASK_RUNNING");
  return running.length ? <Charts running={running} /> : null;
}
