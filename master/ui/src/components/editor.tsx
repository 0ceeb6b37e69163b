// The full-page editor of a definition, and the review of its plan.
import type { ComponentChildren, VNode } from "preact";
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import { parse } from "yaml";
import { type Result, StatusContext } from "../api";
import { discardDraft, drafts } from "../drafts";
import { link } from "../router";
import { type Editable, serviceLink } from "../workloads";
import { Card, Header, Load } from "./basics";
import { documentOf, toYaml } from "./builtin";
import { apply, type Planned, prepare, type Request, Superseding } from "./change";
import { DraftForm, pageKey } from "./draft";
import { Failure, useAttempt } from "./form";
import { Differences, differences, PlanView } from "./plan";

export type Kind = "service" | "job";
type Document = Record<string, unknown>;
/** A service has a `version`, and a job `definedAt`. */
type Current = Editable & { version?: string; definedAt?: string };

const versionOf = (it: Current): string | undefined => it.definedAt ?? it.version;

export function parseDefinition(text: string): Document {
  const document = parse(text.replace(/^\uFEFF/, ""), { merge: true });
  if (typeof document !== "object" || !document || Array.isArray(document)) throw new Error("Expected one definition, in YAML or JSON.");
  return document;
}

/** Returns the id of a service, or the name of a job. */
export function nameOf(kind: Kind, document: Document): string {
  const name = document[kind === "job" ? "name" : "id"];
  if (typeof name !== "string" || !name) throw new Error(`The definition needs ${kind === "job" ? "a name" : "an id"}.`);
  return kind === "job" ? name : `/${name.split("/").filter(Boolean).join("/")}`;
}

/** Chooses the route by the format: the typed API's, Marathon's or Chronos's. */
export function definitionRequest(kind: Kind, document: Document, version: string): Request {
  const name = nameOf(kind, document);
  const shared = { method: "PUT", params: { ifVersion: `${name}@${version}` } };
  if ("template" in document) return { ...shared, path: `${kind}s`, body: { [`${kind}s`]: [document] } };
  if (kind === "job") return { ...shared, path: "chronos/jobs", body: document };
  if ("containers" in document) return { ...shared, path: `marathon/pods/${encodeURIComponent(name.slice(1))}`, body: document };
  return { ...shared, path: "marathon/apps", body: [document] };
}

export function pageOf(kind: Kind, name: string): string {
  return kind === "job" ? link(["jobs", name]) : serviceLink(name);
}

interface StagesProps<P> {
  title: string;
  /** What the form edits. It is kept with the draft. */
  base?: unknown;
  /** Makes the dry run of what the form contains. */
  review: (form: HTMLFormElement) => Promise<Planned<P>>;
  show: (planned: Planned<P>) => ComponentChildren;
  confirm: (planned: Planned<P>) => Promise<void>;
  cancel: string;
  children: ComponentChildren;
}

/** A form, and then its plan. The form keeps its content while the plan is shown. */
export function Stages<P>({ title, base, review, show, confirm, cancel, children }: StagesProps<P>): VNode {
  const [[planned, setPlanned], [id]] = [useState<Planned<P>>(), useState(pageKey)];
  const [isRestored] = useState(() => drafts.has(id));
  const [{ busy, error, attempt }, leader] = [useAttempt(), useContext(StatusContext)?.leader];
  const submit = (form: HTMLFormElement): void =>
    attempt(async () => (planned ? confirm(planned).then(() => discardDraft(id)) : setPlanned(await review(form))), form);
  return (
    <DraftForm id={id} title={title} base={base} submit={submit}>
      {isRestored && !planned && <p class="notice info">This is your unsaved input. Cancel discards it.</p>}
      <div class="stack" hidden={!!planned}>
        {children}
      </div>
      {planned && (
        <Card name="Plan" aside="Nothing has changed yet">
          <div class="stack padded">
            {show(planned)}
            <Superseding planned={planned} />
          </div>
        </Card>
      )}
      <Failure error={error} />
      <div class="end">
        {planned ? (
          <button type="button" onClick={() => attempt(async () => setPlanned(undefined))}>
            Back
          </button>
        ) : (
          <a class="button" href={cancel} onClick={() => discardDraft(id)}>
            Cancel
          </a>
        )}
        <button class="primary" disabled={busy || !leader}>
          {planned ? "Confirm" : "Review"}
        </button>
      </div>
    </DraftForm>
  );
}

export function Source({ label, name, text, placeholder }: { label: string; name: string; text?: string; placeholder?: string }): VNode {
  return (
    <label>
      {label}
      <textarea class="source" name={name} defaultValue={text} placeholder={placeholder} required spellcheck={false} autocapitalize="off" />
    </label>
  );
}

function Draft({
  kind,
  name,
  base,
  latest,
  restart,
}: {
  kind: Kind;
  name: string;
  base: Current;
  latest?: Current;
  restart: () => void;
}): VNode {
  const edited = useRef<Document>(undefined);
  const review = (form: HTMLFormElement): Promise<Planned> => {
    const document = (edited.current = parseDefinition(String(new FormData(form).get("definition"))));
    if (nameOf(kind, document) !== name) throw new Error(`An edit cannot rename a ${kind}. Create another one, and then remove ${name}.`);
    return prepare(definitionRequest(kind, document, versionOf(base) ?? ""));
  };
  const show = ({ plan }: Planned): VNode => {
    // The master lists the changed fields of services only.
    const own = plan.services?.some((it) => it.changes.length) ? [] : differences(documentOf(base), edited.current);
    const isIdle = !plan.services?.length && !plan.jobs?.some((it) => it.action !== "unchanged");
    return (
      <>
        <PlanView plan={plan} />
        {isIdle ? <p>This changes nothing.</p> : <Differences changes={own} />}
      </>
    );
  };
  const confirm = (planned: Planned): Promise<void> => apply(planned).then(() => location.assign(pageOf(kind, name)));
  const format = !base.hasDocument ? "the typed API's" : kind === "job" ? "Chronos's" : "Marathon's";
  return (
    <>
      {latest && versionOf(latest) !== versionOf(base) && (
        <div class="notice warn stack" role="status">
          <p>
            <b>This {kind} was changed after you opened the editor,</b> so your version will be rejected. Copy what you want to keep, and
            start again.
          </p>
          <Differences changes={differences(documentOf(base), documentOf(latest))} />
          <div>
            <button onClick={restart}>Discard my edit and load the current version</button>
          </div>
        </div>
      )}
      <Stages title={`Edit ${name}`} base={base} review={review} show={show} confirm={confirm} cancel={pageOf(kind, name)}>
        <Source name="definition" label={`Definition in ${format} format, as YAML or JSON`} text={toYaml(documentOf(base))} />
      </Stages>
    </>
  );
}

/** Edits the version of the draft, or the one that `result` has first. Later versions and errors leave the text alone. */
export function Editor({ kind, name, result }: { kind: Kind; name: string; result: Result<Current> }): VNode {
  const [base, setBase] = useState(() => drafts.get(pageKey())?.base as Current | undefined);
  // The response to a request for a past moment can still be there.
  useEffect(() => setBase(base ?? (result.loading ? undefined : result.data)), [result.data, result.loading]);
  const restart = (): void => {
    discardDraft(pageKey());
    setBase(result.data);
  };
  return (
    <div class="stack">
      <Header parent={`${kind}s`} name={`Edit ${name}`} />
      <Load result={{ ...result, data: base }}>
        {(base) => (
          <div class="stack" key={versionOf(base)}>
            <Draft kind={kind} name={name} base={base} latest={result.data} restart={restart} />
          </div>
        )}
      </Load>
    </div>
  );
}
