// The fields of forms, which the master reads with the parsers of the CLI, and their errors.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ApiError, send, url } from "../api";
import type { InvalidField } from "../responses";
import { prose } from "./basics";

/** The texts of a form, by the name of the field. */
export type Form = Record<string, string>;
/** The values of the fields that have a parser and are not empty. */
export type Parsed = Record<string, unknown>;

type Parser =
  | "amount"
  | "constraints"
  | "count"
  | "httpPath"
  | "megabytes"
  | "member"
  | "number"
  | "port"
  | "quantities"
  | "route"
  | "seconds"
  | "variables"
  | "volumeSize";

interface FieldProps {
  name: string;
  label: string;
  parser?: Parser;
  defaultValue?: string;
  required?: boolean;
  placeholder?: string;
  /** Makes it a text area with this many lines. */
  rows?: number;
  /** Whether its text confirms a loss of data. No draft keeps it. */
  confirms?: boolean;
  onInput?: (event: Event) => void;
}

export function Field({ label, rows, parser, confirms, ...props }: FieldProps): VNode {
  const data = { "data-parser": parser, "data-confirms": confirms };
  const shared = { autocapitalize: "off", autocomplete: "off", spellcheck: false, ...data, ...props } as const;
  return (
    <label>
      {label}
      {rows ? <textarea rows={rows} {...shared} /> : <input inputMode={parser === "count" ? "numeric" : undefined} {...shared} />}
    </label>
  );
}

/** Lists the named inputs, text areas and selections. They share the properties that forms use. */
export function controls(form: HTMLFormElement | null | undefined): HTMLInputElement[] {
  return [...(form?.querySelectorAll<HTMLInputElement>("[name]") ?? [])];
}

export function values(form: HTMLFormElement): Form {
  return Object.fromEntries(new FormData(form)) as Form;
}

export async function parse(fields: { name: string; parser?: string; text?: string | null }[]): Promise<Parsed> {
  const given = fields.filter(({ parser, text }) => parser && text?.trim());
  if (!given.length) return {};
  const init = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(given) };
  const results: { value?: unknown; error?: string }[] = await (await send(url("parse", {}), init)).json();
  const details = results.flatMap(({ error }, i) => (error ? [{ path: `/${given[i].name}`, errors: [error] }] : []));
  if (details.length) throw new ApiError(422, details.flatMap(({ errors }) => errors).join("\n"), { details });
  return Object.fromEntries(results.map(({ value }, i) => [given[i].name, value]));
}

export async function read(form: HTMLFormElement): Promise<[Form, Parsed]> {
  return [values(form), await parse(controls(form).map(({ name, dataset, value }) => ({ name, parser: dataset.parser, text: value })))];
}

/** Names an invalid field by its label in the form, or else by its keys in the definition. */
function describe({ path, errors }: InvalidField, form?: HTMLFormElement): string {
  const own = path.replace(/^\/?(services|jobs)?\(0\)/, "") || "/";
  if (!own.startsWith("/")) return `${path}: ${errors.join(", ")}`;
  const keys = own.split(/[/()]+/).filter(Boolean);
  // Images, ports and volumes have a name too.
  const candidates = keys.filter((key, i) => !i || key !== "name").reverse();
  const control = candidates.map((key) => controls(form).find(({ name }) => name === key)).find(Boolean);
  if (control) control.ariaInvalid = "true";
  const label = control?.labels?.[0].firstChild?.textContent?.replace(/\s*[(:,].*/, "");
  const place = label ?? (keys.length ? `\`${own.slice(1).replaceAll("/", ".").replace(/\((\d+)\)/g, "[$1]")}\`` : "");
  return [place, errors.join(", ")].filter(Boolean).join(": ");
}

/** Tracks one asynchronous step at a time, with its error. The invalid fields of `form` are marked. */
export function useAttempt(): { busy?: boolean; error?: Error; attempt: (step: () => unknown, form?: HTMLFormElement) => void } {
  const [state, setState] = useState<{ busy?: boolean; error?: Error }>({});
  const attempt = async (step: () => unknown, form?: HTMLFormElement): Promise<void> => {
    setState({ busy: true });
    for (const control of controls(form)) control.ariaInvalid = null;
    try {
      await step();
      setState({});
    } catch (cause) {
      const details = cause instanceof ApiError ? cause.details : [];
      setState({ error: details.length ? new Error(details.map((it) => describe(it, form)).join("\n")) : (cause as Error) });
    }
  };
  return { ...state, attempt };
}

export function Failure({ error }: { error?: Error }): VNode | null {
  return error ? (
    <p class="notice bad lines" role="alert">
      {error instanceof ApiError && error.status === 412 && <b>Nothing was changed. </b>}
      {prose(error.message)}
    </p>
  ) : null;
}
