// A button that changes the cluster after confirmation. It is hidden in the past, for a journal copy, and without permission.
import type { ComponentChildren, VNode } from "preact";
import { useContext, useLayoutEffect, useRef, useState } from "preact/hooks";
import { StatusContext } from "../api";
import { route } from "../router";
import type { Ability } from "../types";

export type Form = Record<string, string>;

export function values(form: HTMLFormElement): Form {
  return Object.fromEntries(new FormData(form)) as Form;
}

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

export function Opener({ label, danger, dialog }: { label: string; danger?: boolean; dialog: (close: () => void) => VNode }): VNode | null {
  // The dialog keeps the props it was opened with, even if polling brings a newer version or moves another row under it.
  const [opened, setOpened] = useState<VNode>();
  const leader = useContext(StatusContext)?.leader;
  if (!useIsLive()) return null;
  return (
    <>
      <button class={danger ? "danger" : ""} disabled={!leader} onClick={() => setOpened(dialog(() => setOpened(undefined)))}>
        {label}
      </button>
      {opened}
    </>
  );
}

interface DialogProps {
  label: string;
  subject: string;
  close: () => void;
  submit: (form: HTMLFormElement) => void;
  children: ComponentChildren;
}

export function Dialog({ label, subject, close, submit, children }: DialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    // Closing returns the focus to the button.
    return () => element?.close();
  }, []);
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    submit(event.target as HTMLFormElement);
  };
  return (
    <dialog ref={dialog} onClose={close} aria-label={label}>
      <form onSubmit={onSubmit}>
        <h2>
          {label}: {subject}
        </h2>
        {children}
      </form>
    </dialog>
  );
}

interface Props {
  label: string;
  subject: string;
  danger?: boolean;
  /** Without it, the caller has checked the permission. */
  needs?: Ability;
  run: (form: Form) => Promise<unknown>;
  children: ComponentChildren;
}

export function Action(props: Props): VNode | null {
  const may = useMay();
  return !props.needs || may(props.needs) ? <Opener {...props} dialog={(close) => <Confirmation {...props} close={close} />} /> : null;
}

function Confirmation({ label, subject, danger, run, children, close }: Props & { close: () => void }): VNode {
  const [state, setState] = useState<{ busy?: boolean; error?: string }>({});
  const submit = (form: HTMLFormElement): void => {
    setState({ busy: true });
    run(values(form)).then(close, (error: Error) => setState({ error: error.message }));
  };
  return (
    <Dialog label={label} subject={subject} close={close} submit={submit}>
      {children}
      {state.error && (
        <p class="notice bad" role="alert">
          {state.error}
        </p>
      )}
      <div class="end">
        <button type="button" onClick={close}>
          Cancel
        </button>
        <button class={danger ? "primary danger" : "primary"} disabled={state.busy}>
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
