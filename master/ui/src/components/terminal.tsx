// A shell in a running task of some services.
import { Terminal as Emulator } from "@xterm/headless";
import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { get } from "../api";
import { type ContainerId, openShell, type Session, type Size } from "../exec";
import { sentence } from "../format";
import type { Task } from "../types";
import { shortName } from "../workloads";
import { Empty } from "./basics";
import { useTasks } from "./logs";
import { Screen, sequenceOf } from "./screen";

const ROWS = 26;
const SCROLLBACK_LINES = 1000;

/** Counts the characters that fit into a line of the screen. */
function sizeOf(screen: HTMLElement): Size {
  const context = document.createElement("canvas").getContext("2d")!;
  const { fontSize, fontFamily, paddingLeft } = getComputedStyle(screen);
  context.font = `${fontSize} ${fontFamily}`;
  return {
    rows: ROWS,
    columns: Math.max(20, Math.floor((screen.clientWidth - 2 * parseFloat(paddingLeft)) / context.measureText("0").width) - 2),
  };
}

function Shell({ task: { framework_id, task_id } }: { task: Task }): VNode {
  const [emulator] = useState(() => new Emulator({ allowProposedApi: true, rows: ROWS, scrollback: SCROLLBACK_LINES }));
  const [[, setDrawn], [state, setState]] = [useState(0), useState("Connecting…")];
  const [screen, keyboard] = [useRef<HTMLPreElement>(null), useRef<HTMLTextAreaElement>(null)];
  const session = useRef<Session>(undefined);
  useLayoutEffect(() => screen.current?.scrollTo(0, screen.current.scrollHeight));
  useEffect(() => {
    const [controller, element] = [new AbortController(), screen.current!];
    const fit = (): Size => {
      const size = sizeOf(element);
      if (size.columns !== emulator.cols) session.current?.resize(size);
      emulator.resize(size.columns, size.rows);
      return size;
    };
    const output = (data: Uint8Array): Promise<void> => new Promise((resolve) => emulator.write(data, resolve));
    const run = async (): Promise<void> => {
      const { container } = await get<{ container: ContainerId | null }>("task", { framework_id, task_id });
      if (!container) throw new Error("the task has no container yet");
      session.current = await openShell({
        framework: framework_id,
        task: task_id,
        parent: container,
        size: fit(),
        signal: controller.signal,
        output,
      });
      setState("");
      keyboard.current?.focus();
      await session.current.ended;
    };
    emulator.onData((it) => session.current?.write(it));
    emulator.onWriteParsed(() => setDrawn((it) => it + 1));
    run()
      .then(
        () => "The shell has exited.",
        (error: Error) => sentence(error.message),
      )
      .then((text) => {
        session.current = undefined;
        controller.abort();
        setState(text);
      });
    addEventListener("resize", fit, { signal: controller.signal });
    return () => controller.abort();
  }, []);
  const onKeyDown = (event: KeyboardEvent): void => {
    const sequence = event.isComposing ? undefined : sequenceOf(event, emulator);
    if (!sequence) return;
    event.preventDefault();
    session.current?.write(sequence);
  };
  const onInput = (event: Event): void => {
    const [input, { isComposing, inputType }] = [event.target as HTMLTextAreaElement, event as InputEvent];
    if (isComposing || !input.value) return;
    const text = input.value.replaceAll("\n", "\r").replaceAll("\x1b", "");
    session.current?.write(inputType === "insertFromPaste" && emulator.modes.bracketedPasteMode ? `\x1b[200~${text}\x1b[201~` : text);
    input.value = "";
  };
  return (
    <div class="terminal" data-unsaved={state ? undefined : ""}>
      <pre
        class="log"
        ref={screen}
        tabIndex={0}
        onClick={() => getSelection()?.isCollapsed && keyboard.current?.focus({ preventScroll: true })}
      >
        <Screen terminal={emulator} />
      </pre>
      <textarea
        ref={(element) => {
          keyboard.current = element;
          element?.addEventListener("compositionend", onInput);
        }}
        aria-label="Terminal input"
        autocapitalize="off"
        autocomplete="off"
        spellcheck={false}
        onKeyDown={onKeyDown}
        onInput={onInput}
      />
      <footer>
        <span role="status">{state || "Leaving this tab kills the shell. Shift+Tab moves the focus out of it."}</span>
      </footer>
    </div>
  );
}

export function Terminal({ prefix, services, framework }: { prefix: string; services: string[]; framework?: string }): VNode {
  const running = useTasks(prefix, services, "active", framework).tasks.filter((it) => it.state === "TASK_RUNNING");
  const [opened, setOpened] = useState<{ task: Task; count: number }>();
  const select = useRef<HTMLSelectElement>(null);
  const open = (): void => {
    const task = running.find((it) => it.task_id === select.current?.value);
    if (task) setOpened({ task, count: (opened?.count ?? 0) + 1 });
  };
  return (
    <section class="card">
      <header>
        <select ref={select} aria-label="Instance" disabled={!running.length}>
          {running.map((it) => (
            <option key={it.task_id} value={it.task_id}>
              {shortName(it.task_id)} on {it.hostname}
            </option>
          ))}
        </select>
        <button class="primary" disabled={!running.length} onClick={open}>
          Open a shell
        </button>
        {opened && <span class="end muted">{shortName(opened.task.task_id)}</span>}
      </header>
      {opened ? (
        <Shell key={opened.count} task={opened.task} />
      ) : (
        <Empty>{running.length ? "The shell has the task's filesystem, network, environment and user." : "No instance is running."}</Empty>
      )}
    </section>
  );
}
