// The dialog that shows the plan of a restore, and starts exactly that plan.
import type { ComponentChildren, VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, refresh, send } from "../api";
import type { StartedTransfers } from "../responses";
import { Dialog, Opener } from "./action";
import { prose } from "./basics";
import { Failure, useAttempt } from "./form";

interface Props {
  subject: string;
  /** The route below `/api/backups`, and its request. */
  path: string;
  body: object;
  children: ComponentChildren;
}

export function changeBackups(method: string, path: string, body?: object): Promise<Response> {
  // A page cannot follow a redirect to the leader.
  const headers = { "Content-Type": "application/json", "Mesolith-Forward": "true" };
  return send(`./api/backups/${path}`, { method, headers, body: body && JSON.stringify(body) });
}

export function RestoreButton(props: Props): VNode | null {
  return <Opener danger label="Restore" subject={props.subject} dialog={(close) => <RestoreDialog {...props} close={close} />} />;
}

function RestoreDialog({ path, body, children, close }: Props & { close: () => void }): VNode {
  const [rejections, setRejections] = useState(0);
  const [{ plan, failure }, setPreview] = useState<{ plan?: StartedTransfers; failure?: Error }>({});
  const { busy, error, attempt } = useAttempt();
  useEffect(() => {
    setPreview({});
    changeBackups("POST", path, { ...body, dryRun: true })
      .then((response) => response.json())
      .then(
        (plan: StartedTransfers) => setPreview({ plan }),
        (failure: Error) => setPreview({ failure }),
      );
  }, [rejections]);
  const start = async (): Promise<void> => {
    try {
      await changeBackups("POST", plan?.digest ? `${path}?plan=${plan.digest}` : path, body);
      refresh();
      close();
    } catch (cause) {
      if (cause instanceof ApiError && cause.status === 412) setRejections(rejections + 1);
      throw cause;
    }
  };
  return (
    <Dialog submit={() => attempt(start)}>
      {children}
      {plan?.effects?.map((text) => (
        <p class="notice warn">{prose(text)}</p>
      ))}
      <Failure error={failure ?? error} />
      <div class="end">
        <button type="button" onClick={close}>
          Cancel
        </button>
        <button class="primary danger" disabled={busy || !plan}>
          Confirm
        </button>
      </div>
    </Dialog>
  );
}
