// A button that changes the cluster after confirmation. It is hidden in the past and for a journal copy.
import type { ComponentChildren, VNode } from "preact";
import { useContext, useLayoutEffect, useRef, useState } from "preact/hooks";
import { StatusContext } from "../api";
import { route } from "../router";

interface Props {
  label: string;
  subject: string;
  danger?: boolean;
  run: (form: Record<string, string>) => Promise<void>;
  children: ComponentChildren;
}

export function Action(props: Props): VNode | null {
  // The dialog keeps the props it was opened with, even if polling moves another row under it.
  const [opened, setOpened] = useState<Props>();
  const status = useContext(StatusContext);
  if (!status || status.read_only || route().query.at) return null;
  return (
    <>
      <button class={props.danger ? "danger" : ""} disabled={!status.leader} onClick={() => setOpened(props)}>
        {props.label}
      </button>
      {opened && <Confirmation {...opened} onClose={() => setOpened(undefined)} />}
    </>
  );
}

function Confirmation({ label, subject, danger, run, children, onClose }: Props & { onClose: () => void }): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const [state, setState] = useState<{ busy?: boolean; error?: string }>({});
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault();
    setState({ busy: true });
    try {
      await run(Object.fromEntries(new FormData(event.target as HTMLFormElement)) as Record<string, string>);
      dialog.current?.close();
    } catch (error) {
      setState({ error: (error as Error).message });
    }
  };
  return (
    <dialog ref={dialog} onClose={onClose} aria-label={label}>
      <form onSubmit={submit}>
        <h2>
          {label}: {subject}
        </h2>
        {children}
        {state.error && (
          <p class="notice bad" role="alert">
            {state.error}
          </p>
        )}
        <div class="end">
          <button type="button" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
          <button class={danger ? "primary danger" : "primary"} disabled={state.busy}>
            Confirm
          </button>
        </div>
      </form>
    </dialog>
  );
}
