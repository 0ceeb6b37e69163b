// The dialog that shows the plan of a drain and starts it, and what a running drain waits for.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, call, request, useCluster } from "../api";
import { sentence } from "../format";
import type { Drain, OperationPlan } from "../responses";
import { Action, Dialog, Opener, useMay } from "./action";
import { Card } from "./basics";
import { Failure, useAttempt } from "./change";

interface Props {
  id: string;
  hostname: string;
}

export function DrainButton(props: Props): VNode | null {
  return useMay()("drain") ? <Opener danger label="Drain" dialog={(close) => <DrainDialog {...props} close={close} />} /> : null;
}

function DrainDialog({ id, hostname, close }: Props & { close: () => void }): VNode {
  const [stopServices, setStopServices] = useState(false);
  const [grace, setGrace] = useState("");
  const [rejections, setRejections] = useState(0);
  const [preview, setPreview] = useState<{ key?: string; plan?: OperationPlan; error?: Error }>({});
  const { busy, error, attempt } = useAttempt();
  const path = `drains/${encodeURIComponent(id)}`;
  const body = { stopServices, maxGracePeriodMs: grace ? Math.round(Number(grace) * 1000) : null };
  const key = JSON.stringify([body, rejections]);
  useEffect(() => {
    let isCurrent = true;
    request<OperationPlan>("POST", `${path}?dryRun=true`, body).then(
      (plan) => isCurrent && setPreview({ key, plan }),
      (error: Error) => isCurrent && setPreview({ key, error }),
    );
    return () => (isCurrent = false);
  }, [key]);
  const plan = preview.key === key ? preview.plan : undefined;
  const start = async (): Promise<void> => {
    try {
      await request("POST", `${path}?plan=${plan?.digest}`, body);
      close();
    } catch (cause) {
      if (cause instanceof ApiError && cause.status === 412) setRejections(rejections + 1);
      throw cause;
    }
  };
  return (
    <Dialog label="Drain" subject={hostname} close={close} submit={() => attempt(start)}>
      <p>Its services and volumes move to other hosts. Its resources are not offered until you reactivate it.</p>
      <label class="check">
        <input
          name="stop"
          type="checkbox"
          checked={stopServices || !!grace}
          disabled={!!grace}
          onChange={(event) => setStopServices(event.currentTarget.checked)}
        />
        Leave the volumes here, and stop the services that cannot run elsewhere
      </label>
      <label>
        Maximum grace period in seconds
        <input name="grace" type="number" min="0" placeholder="Each task's own" onInput={(event) => setGrace(event.currentTarget.value)} />
      </label>
      {plan?.effects.map(({ text, disruptive }) => (
        <p class={disruptive ? "notice warn" : undefined}>{sentence(text)}</p>
      ))}
      {plan && !plan.effects.length && <p>Nothing stops.</p>}
      <Failure error={(preview.key === key && preview.error) || error} />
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

/** Reads what the drain of an agent waits for. It is undefined unless one is running. */
export function useDrain(id: string): Drain | undefined {
  const { data } = useCluster<Drain>(`workloads/drains/${encodeURIComponent(id)}`);
  return data?.operation || data?.waits.length ? data : undefined;
}

export function DrainProgress({ id, hostname, drain: { operation, waits } }: Props & { drain: Drain }): VNode {
  const cancel = (): Promise<unknown> =>
    operation ? request("POST", `operations/${operation}/cancel`) : call("REACTIVATE_AGENT", { agent_id: { value: id } });
  const button = (
    <Action needs="reactivate" label="Cancel drain" subject={hostname} run={cancel}>
      <p>A running move is cancelled, and the agent's resources are offered again. What has already moved stays on its new host.</p>
    </Action>
  );
  return (
    <Card name="Drain in progress" aside={button}>
      <ul>
        {waits.map(({ text }) => (
          <li>{sentence(text)}</li>
        ))}
      </ul>
    </Card>
  );
}
