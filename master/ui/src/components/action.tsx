// A button that changes the cluster after confirmation. It is hidden in the past, for a journal copy, and without permission.
import { type ComponentChildren, createContext, type VNode } from "preact";
import { useContext, useLayoutEffect, useRef, useState } from "preact/hooks";
import { StatusContext } from "../api";
import { discardDraft } from "../drafts";
import { route } from "../router";
import type { Ability } from "../types";
import { DraftForm } from "./draft";
import { Failure, type Form, type Parsed, read, useAttempt } from "./form";

/** Returns whether the page shows the present of a running cluster. */
export function useIsLive(): boolean {
  const status = useContext(StatusContext);
  return !!status && !status.read_only && !route().query.at;
}

/** Returns a test of whether the principal has an ability, or else operates the namespace of a service, job or secret. */
export function useMay(): (ability: Ability, name?: string) => boolean {
  const may = useContext(StatusContext)?.may;
  return (ability, name) =>
    !may || may[ability] || (name !== undefined && may.namespaces.some((it) => !name || name.replace(/^\//, "").split(/[/.]/)[0] === it));
}

interface OpenerProps {
  label: string;
  subject: string;
  danger?: boolean;
  /** `close` discards the input. */
  dialog: (close: () => void) => VNode;
}

/** `hide` keeps the input as a draft. */
const OpenedContext = createContext({ id: "", label: "", title: "", hide: (): void => {} });

export function Opener({ label, subject, danger, dialog }: OpenerProps): VNode | null {
  // The dialog keeps the props it was opened with, even if polling brings a newer version or moves another row under it.
  const [opened, setOpened] = useState<VNode>();
  const leader = useContext(StatusContext)?.leader;
  if (!useIsLive()) return null;
  const open = (): void => {
    const [title, hide] = [`${label}: ${subject}`, (): void => setOpened(undefined)];
    const id = `${route().path.join("/")} ${title}`;
    const close = (): void => {
      discardDraft(id);
      hide();
    };
    setOpened(<OpenedContext.Provider value={{ id, label, title, hide }}>{dialog(close)}</OpenedContext.Provider>);
  };
  return (
    <>
      <button class={danger ? "danger" : ""} disabled={!leader} onClick={open}>
        {label}
      </button>
      {opened}
    </>
  );
}

/** The dialog of an `Opener`. */
export function Dialog({ submit, children }: { submit: (form: HTMLFormElement) => void; children: ComponentChildren }): VNode {
  const [dialog, { id, label, title, hide }] = [useRef<HTMLDialogElement>(null), useContext(OpenedContext)];
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    // Closing returns the focus to the button.
    return () => element?.close();
  }, []);
  return (
    <dialog ref={dialog} onClose={hide} aria-label={label}>
      <DraftForm id={id} title={title} submit={submit} isTextOnly>
        <h2>{title}</h2>
        {children}
      </DraftForm>
    </dialog>
  );
}

interface Props {
  label: string;
  subject: string;
  danger?: boolean;
  /** Without it, the caller has checked the permission. */
  needs?: Ability;
  run: (form: Form, parsed: Parsed) => Promise<unknown>;
  children: ComponentChildren;
}

export function Action(props: Props): VNode | null {
  const may = useMay();
  return !props.needs || may(props.needs) ? <Opener {...props} dialog={(close) => <Confirmation {...props} close={close} />} /> : null;
}

function Confirmation({ danger, run, children, close }: Props & { close: () => void }): VNode {
  const { busy, error, attempt } = useAttempt();
  const submit = (form: HTMLFormElement): void => attempt(async () => run(...(await read(form))).then(close), form);
  return (
    <Dialog submit={submit}>
      {children}
      <Failure error={error} />
      <div class="end">
        <button type="button" onClick={close}>
          Cancel
        </button>
        <button class={danger ? "primary danger" : "primary"} disabled={busy}>
          Confirm
        </button>
      </div>
    </Dialog>
  );
}

/** A link to a page that makes a change. */
export function ActionLink({ href, primary, children }: { href: string; primary?: boolean; children: ComponentChildren }): VNode | null {
  return useIsLive() ? (
    <a class={primary ? "button primary" : "button"} href={href}>
      {children}
    </a>
  ) : null;
}
