// Runs a shell with a terminal in a task's container, through the master's relay of the agent API.
import { send } from "./api";

export interface ContainerId {
  value: string;
  parent?: ContainerId;
}

export interface Size {
  rows: number;
  columns: number;
}

export interface Session {
  write: (text: string) => void;
  resize: (size: Size) => void;
  /** Resolves when the shell has exited. */
  ended: Promise<void>;
}

const SHELL = "command -v bash >/dev/null && exec bash; exec sh";
/** The most input in one record. The agent accepts 1 MiB. */
const RECORD_BYTES_MAX = 32 * 1024;
const JSON_TYPE = "application/json";
const RECORDIO = "application/recordio";

const utf8 = (text: string): number[] => [...new TextEncoder().encode(text)];
const varint = (value: number): number[] => (value < 128 ? [value] : [(value & 127) | 128, ...varint(value >>> 7)]);
/** Encodes a field of protobuf, the only encoding in which the master relays input. */
const field = (tag: number, value: number | number[]): number[] =>
  typeof value === "number" ? [...varint(tag << 3), ...varint(value)] : [...varint((tag << 3) | 2), ...varint(value.length), ...value];
const containerId = ({ value, parent }: ContainerId): number[] => [
  ...field(1, utf8(value)),
  ...(parent ? field(2, containerId(parent)) : []),
];

/** Encodes a call of type `ATTACH_CONTAINER_INPUT` as a record. */
function record(input: number[]): number[] {
  const call = [...field(1, 18), ...field(10, input)];
  return [...utf8(`${call.length}\n`), ...call];
}

const processIo = (message: number[]): number[] => record([...field(1, 2), ...field(3, message)]);
const stdin = (data: number[]): number[] => processIo([...field(1, 1), ...field(2, [...field(1, 1), ...field(2, data)])]);
const windowSize = ({ rows, columns }: Size): number[] =>
  processIo([...field(1, 2), ...field(3, [...field(1, 1), ...field(2, field(1, [...field(1, rows), ...field(2, columns)]))])]);

/** Passes on the data of a stream of `ProcessIO` records, whose JSON is ASCII. */
async function readOutput(body: ReadableStream<Uint8Array>, output: (data: Uint8Array) => Promise<void>): Promise<void> {
  const [reader, decoder] = [body.getReader(), new TextDecoder()];
  let text = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    text += decoder.decode(chunk.value);
    for (let start = text.indexOf("\n") + 1; start && text.length >= start + parseInt(text); start = text.indexOf("\n") + 1) {
      const end = start + parseInt(text);
      const data: string | undefined = JSON.parse(text.slice(start, end)).data?.data;
      text = text.slice(end);
      if (data) await output(Uint8Array.from(atob(data), (it) => it.charCodeAt(0)));
    }
  }
}

interface Options {
  framework: string;
  task: string;
  parent: ContainerId;
  size: Size;
  /** Aborting it kills the shell. */
  signal: AbortSignal;
  output: (data: Uint8Array) => Promise<void>;
}

export async function openShell({ framework, task, parent, size, signal, output }: Options): Promise<Session> {
  const target = `./api/tasks/${encodeURIComponent(framework)}/${encodeURIComponent(task)}/agent`;
  // `randomUUID` requires HTTPS.
  const container_id = { value: `web-${crypto.getRandomValues(new Uint32Array(3)).join("-")}`, parent };
  const session = {
    container_id,
    command: { value: SHELL, environment: { variables: [{ name: "TERM", value: "xterm-256color" }] } },
    container: { type: "MESOS", tty_info: { window_size: size } },
  };
  const { body } = await send(target, {
    method: "POST",
    signal,
    headers: { "Content-Type": JSON_TYPE, Accept: RECORDIO, "Message-Accept": JSON_TYPE },
    body: JSON.stringify({ type: "LAUNCH_NESTED_CONTAINER_SESSION", launch_nested_container_session: session }),
  });
  // Browsers cannot stream a request over HTTP/1.1, so input goes in short requests, one at a time to keep its order.
  const pending: number[][] = [];
  let [isSending, fail]: [boolean, (error: unknown) => void] = [false, () => undefined];
  const flush = async (): Promise<void> => {
    for (isSending = true; pending.length;) {
      const records = [record([...field(1, 1), ...field(2, containerId(container_id))]), ...pending.splice(0)];
      const headers = { "Content-Type": RECORDIO, "Message-Content-Type": "application/x-protobuf" };
      await send(target, { method: "POST", signal, headers, body: Uint8Array.from(records.flat()) });
    }
    isSending = false;
  };
  const push = (record: number[]): void => {
    pending.push(record);
    if (!isSending) flush().catch(fail);
  };
  return {
    write(text) {
      const data = utf8(text);
      for (let i = 0; i < data.length; i += RECORD_BYTES_MAX) push(stdin(data.slice(i, i + RECORD_BYTES_MAX)));
    },
    resize: (size) => push(windowSize(size)),
    ended: new Promise((resolve, reject) => {
      fail = reject;
      readOutput(body!, output).then(resolve, reject);
    }),
  };
}
