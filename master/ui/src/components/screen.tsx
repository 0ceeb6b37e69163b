// Draws the screen of a terminal emulator, and translates keys. The emulator's own renderer needs inline style sheets.
import type { IBufferCell, IBufferLine, Terminal } from "@xterm/headless";
import type { VNode } from "preact";
import { PALETTE } from "./ansi";

const [BACKGROUND, FOREGROUND] = ["#0b0e14", "#d5dae6"];
const CURSOR_KEYS: Record<string, string> = { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F" };
const KEYS: Record<string, string> = {
  Enter: "\r",
  Backspace: "\x7f",
  Tab: "\t",
  Escape: "\x1b",
  Insert: "\x1b[2~",
  Delete: "\x1b[3~",
  PageUp: "\x1b[5~",
  PageDown: "\x1b[6~",
};

/** Returns what a key sends, unless the browser handles it: as text, to paste, or to move the focus. */
export function sequenceOf({ key, ctrlKey, altKey, metaKey, shiftKey }: KeyboardEvent, terminal: Terminal): string | undefined {
  if (metaKey || (shiftKey && (ctrlKey || key === "Tab" || key === "Insert"))) return;
  if (key in CURSOR_KEYS) return `\x1b${ctrlKey ? "[1;5" : terminal.modes.applicationCursorKeysMode ? "O" : "["}${CURSOR_KEYS[key]}`;
  if (ctrlKey && !altKey && /^[a-uw-z@[\\\]^_ ]$/i.test(key)) return String.fromCharCode(key.charCodeAt(0) & 31);
  return altKey && !ctrlKey && /^[a-z.]$/.test(key) ? `\x1b${key}` : KEYS[key];
}

function color(value: number, isRgb: boolean): string | undefined {
  if (isRgb) return `#${value.toString(16).padStart(6, "0")}`;
  if (value < 16) return value === 0 ? BACKGROUND : PALETTE[value];
  const level = (step: number): number => step && 55 + 40 * step;
  const cube = [36, 6, 1].map((it) => level(Math.floor((value - 16) / it) % 6));
  return `rgb(${(value < 232 ? cube : Array(3).fill(8 + 10 * (value - 232))).join(" ")})`;
}

function styleOf(cell: IBufferCell, isCursor: boolean): Record<string, string | undefined> {
  const [front, back] = [color(cell.getFgColor(), cell.isFgRGB()), color(cell.getBgColor(), cell.isBgRGB())];
  const colors =
    !!cell.isInverse() !== isCursor ? { color: back ?? BACKGROUND, background: front ?? FOREGROUND } : { color: front, background: back };
  return { ...colors, fontWeight: cell.isBold() ? "bold" : undefined, textDecoration: cell.isUnderline() ? "underline" : undefined };
}

function row(line: IBufferLine, columns: number, cursor?: number): VNode[] {
  const runs: { style: ReturnType<typeof styleOf>; key: string; text: string }[] = [];
  for (let x = 0; x < columns; x++) {
    const cell = line.getCell(x);
    if (!cell?.getWidth()) continue;
    const [style, text] = [styleOf(cell, x === cursor), cell.getChars() || " "];
    const [key, last] = [JSON.stringify(style), runs.at(-1)];
    if (last?.key === key) last.text += text;
    else runs.push({ style, key, text });
  }
  return runs.map(({ style, text }, i) => (
    <span key={i} style={style}>
      {text}
    </span>
  ));
}

export function Screen({ terminal }: { terminal: Terminal }): VNode {
  const { active: buffer } = terminal.buffer;
  const history = Array.from({ length: buffer.baseY }, (_, y) => buffer.getLine(y)?.translateToString(true));
  return (
    <>
      {history.length > 0 && <div>{history.join("\n")}</div>}
      {Array.from({ length: terminal.rows }, (_, y) => {
        const line = buffer.getLine(buffer.baseY + y);
        return <div key={y}>{line && row(line, terminal.cols, y === buffer.cursorY ? buffer.cursorX : undefined)}</div>;
      })}
    </>
  );
}
