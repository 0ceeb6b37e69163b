// The dialog that shows the plan of a drain and starts it, and what a running drain waits for.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, call, request, useCluster } from "../api";
import type { Drain, OperationPlan } from "../responses";
import { Action, Dialog, Opener, useMay } from "./action";
import { Card, prose } from "./basics";
import { Failure, Field, parse, useAttempt } from "./form";

interface Props {
  id: string;
  hostname: string;
}

export function DrainButton({ id, hostname }: Props): VNode | null {
  const dialog = (close: () => void): VNode => <DrainDialog id={id} close={close} />;
  return useMay()("drain") ? <Opener danger label="Drain" subject={hostname} dialog={dialog} /> : null;
}

function DrainDialog({ id, close }: { id: string; close: () => void }): VNode {
  const [stopServices, setStopServices] = useState(false);
  const [grace, setGrace] = useState("");
  const [rejections, setRejections] = useState(0);
  const [preview, setPreview] = useState<{ key?: string; body?: object; plan?: OperationPlan; error?: Error }>({});
  const { busy, error, attempt } = useAttempt();
  const path = `drains/${encodeURIComponent(id)}`;
  const key = JSON.stringify([stopServices, grace, rejections]);
  const dryRun = async (): Promise<typeof preview> => {
    const { seconds } = await parse([{ name: "seconds", parser: "seconds", text: grace }]);
    const body = { stopServices, maxGracePeriodMs: typeof seconds === "number" ? Math.round(seconds * 1000) : null };
    return { body, plan: await request<OperationPlan>("POST", `${path}?dryRun=true`, body) };
  };
  useEffect(() => {
    let isCurrent = true;
    dryRun()
      .catch((error: Error) => ({ error }))
      .then((result) => isCurrent && setPreview({ key, ...result }));
    return () => (isCurrent = false);
  }, [key]);
  const plan = preview.key === key ? preview.plan : undefined;
  const start = async (): Promise<void> => {
    try {
      await request("POST", `${path}?plan=${plan?.digest}`, preview.body);
      close();
    } catch (cause) {
      if (cause instanceof ApiError && cause.status === 412) setRejections(rejections + 1);
      throw cause;
    }
  };
  return (
    <Dialog submit={() => attempt(start)}>
      <p>Its services and volumes move to other hosts. Its resources are not offered until you reactivate it.</p>
      <label class="check">
        <input
          name="stop"
          type="checkbox"
          checked={stopServices || !!grace}
          disabled={!!grace}
          onChange={(event) => setStopServices(event.currentTarget.checked)}
        />
        <span>
          Leave the volumes here, and stop the services that cannot run elsewhere (<code>--stop-services</code>)
        </span>
      </label>
      <Field
        name="grace"
        label="Maximum grace period, such as 30s or 10m"
        placeholder="Each task's own"
        onInput={({ target }) => setGrace((target as HTMLInputElement).value.trim())}
      />
      {plan?.effects.map(({ text, disruptive }) => (
        <p class={disruptive ? "notice warn" : undefined}>{prose(text)}</p>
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
          <li>{prose(text)}</li>
        ))}
      </ul>
    </Card>
  );
}
