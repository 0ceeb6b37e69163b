// Renders a log with the colors of its ANSI escape sequences, and drops all other sequences.
import type { VNode } from "preact";

// eslint-disable-next-line no-control-regex
const SEQUENCE = /\x1b(?:\[([0-?]*)[ -/]*([@-~])|\][^\x07\x1b\n]*(?:\x07|\x1b\\)?|[ -/]*[0-~])/g;

/** The 16 colors of a terminal, as they are readable on the dark background of logs. */
export const PALETTE = [
  ...["#8b93a7", "#fb818c", "#52d294", "#f2b54d", "#8ab4ff", "#e39cf2", "#5fd4e0", "#d5dae6"],
  ...["#939cb1", "#ffa3ab", "#86e8b8", "#ffd580", "#b0ccff", "#f0bffa", "#96e8f0", "#ffffff"],
];

export function withoutAnsi(text: string): string {
  return text.replace(SEQUENCE, "");
}

interface Style {
  color?: string;
  fontWeight?: string;
}

function restyle(style: Style, parameters: string): Style {
  const codes = parameters.split(";").map(Number);
  let next = style;
  for (let i = 0; i < codes.length; i++) {
    const code = codes[i];
    if (code === 0) next = {};
    else if (code === 1 || code === 22) next = { ...next, fontWeight: code === 1 ? "bold" : undefined };
    else if (code >= 30 && code <= 37) next = { ...next, color: PALETTE[code - 30] };
    else if (code >= 90 && code <= 97) next = { ...next, color: PALETTE[code - 82] };
    else if (code === 39) next = { ...next, color: undefined };
    // Extended colors may be unreadable here, so only their arguments are skipped.
    else if (code === 38 || code === 48) i += codes[i + 1] === 5 ? 2 : 4;
  }
  return next;
}

export function Ansi({ text }: { text: string }): VNode {
  const parts: (VNode | string)[] = [];
  let [style, start]: [Style, number] = [{}, 0];
  const add = (part: string): unknown =>
    part && parts.push(style.color || style.fontWeight ? <span style={{ ...style }}>{part}</span> : part);
  for (const match of text.matchAll(SEQUENCE)) {
    add(text.slice(start, match.index));
    if (match[2] === "m") style = restyle(style, match[1]);
    start = match.index + match[0].length;
  }
  add(text.slice(start));
  return <>{parts}</>;
}
