// Formats numbers, sizes, times and identifiers.

export function number(value: number): string {
  return value.toLocaleString("en-US", { maximumFractionDigits: 2 });
}

export function bytes(value: number): string {
  const power = Math.max(0, Math.min(5, Math.floor(Math.log2(value) / 10)));
  return `${Number((value / 1024 ** power).toFixed(1))} ${["B", "KB", "MB", "GB", "TB", "PB"][power]}`;
}

export function megabytes(value: number): string {
  return bytes(value * 2 ** 20);
}

export function duration(ms: number): string {
  const units: [number, string][] = [
    [86_400_000, "d"],
    [3_600_000, "h"],
    [60_000, "min"],
    [1000, "s"],
  ];
  const [size, unit] = units.find(([size]) => ms >= size) ?? [1, "ms"];
  return `${Number((ms / size).toFixed(1))} ${unit}`;
}

/** Formats a time as `2026-11-20 14:02:03` in the browser's time zone. */
export function dateTime(time: number | string): string {
  return new Date(time).toLocaleString("sv-SE");
}

/** Turns `TASK_GONE_BY_OPERATOR` into `Gone by operator`. */
export function title(name: string): string {
  // Mesos's word for an agent or framework that has not connected to the new leader sounds like the opposite.
  if (name === "RECOVERED") return "Not reconnected";
  return sentence(
    name
      .replace(/^(TASK|REASON)_/, "")
      .replaceAll("_", " ")
      .toLowerCase(),
  );
}

export function sentence(text: string): string {
  // The name of a file keeps its case.
  if (/^\S+\.ya?ml:/.test(text)) return text;
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Drops the cluster prefix from the agent, framework and offer ids in a text. */
export function shortIds(text: string): string {
  return text.replace(/\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}(?:-[0-9a-f]{8})?-(?=[SO]?\d+\b)/g, "");
}

/** Host names and framework names by id. */
export type Names = Record<string, string | null>;

/** Replaces the ids in a text with their names, or shortens them. */
export function named(text: string, names: Names = {}): string {
  return shortIds(text.replace(/[^\s,]+/g, (word) => (Object.hasOwn(names, word) && names[word]) || word));
}

export const RESOURCES = [
  { name: "cpus", label: "CPUs", format: number },
  { name: "mem", label: "Memory", format: megabytes },
  { name: "disk", label: "Disk", format: megabytes },
  { name: "gpus", label: "GPUs", format: number },
] as const;
