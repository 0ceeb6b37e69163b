// A time series chart that follows the theme and its container's width.
import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { dateTime } from "../format";

interface Props {
  times: number[];
  /** `name` selects the color. */
  series: { name: string; label: string; values: (number | null)[] }[];
  format: (value: number) => string;
  /** The axis reaches at least this value. */
  max: number;
  height: number;
}

const DAY_MS = 86_400_000;

export function Chart({ times, series, format, max, height }: Props): VNode {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(undefined);
  const data: uPlot.AlignedData = [times, ...series.map((it) => it.values)];
  useLayoutEffect(() => {
    const element = container.current!;
    const color =
      (name: string, alpha = "") =>
      (): string =>
        getComputedStyle(element).getPropertyValue(`--${name}`).trim() + alpha;
    const axis = { stroke: color("muted"), font: "11px system-ui, sans-serif", ticks: { show: false } };
    const tick = (time: number, step: number): string =>
      step >= DAY_MS / 4 ? dateTime(time).slice(5, 16) : dateTime(time).slice(11, step < 60_000 ? 19 : 16);
    const options: uPlot.Options = {
      width: element.clientWidth,
      height,
      ms: 1,
      cursor: { y: false, drag: { x: false } },
      scales: { y: { range: (_plot, _low, high) => [0, Math.max(max, high)] } },
      axes: [
        {
          ...axis,
          size: 32,
          gap: 9,
          space: 100,
          grid: { show: false },
          values: (_plot, all, _axis, _space, step) => all.map((it) => (Math.round(it) % 1000 ? "" : tick(it, step))),
        },
        {
          ...axis,
          size: 66,
          splits: (_plot, _axis, _low, high) => [0, high / 2, high],
          grid: { stroke: color("line"), width: 1 },
          values: (_plot, all) => all.map(format),
        },
      ],
      series: [
        { label: "Time", value: (chart, it) => dateTime(it ?? chart.data[0].at(-1) ?? 0).slice(11) },
        ...series.map(({ name, label }): uPlot.Series => ({
          label,
          width: 2,
          stroke: color(name),
          fill: color(name, "12"),
          points: { show: false },
          paths: uPlot.paths.stepped?.({ align: 1 }),
          value: (chart, it, i, index) => {
            const shown = index === null ? [...chart.data[i]].findLast((value) => value !== null) : it;
            return typeof shown === "number" ? format(shown) : "-";
          },
        })),
      ],
    };
    const chart = (plot.current = new uPlot(options, data, element));
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height }));
    observer.observe(element);
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [series.length, max]);
  useLayoutEffect(() => plot.current?.setData(data));
  return <div ref={container} class="chart" role="img" aria-label={`${series.map((it) => it.label).join(", ")} over time`} />;
}
