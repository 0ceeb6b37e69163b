// Changes of services, jobs and secrets: each is planned with a dry run, and then confirmed.
import type { ComponentChildren, VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, request } from "../api";
import type { Started, StartedRun } from "../responses";
import { encode, type Params } from "../router";
import { Dialog, Opener } from "./action";
import { Failure, type Form, type Parsed, read, useAttempt } from "./form";
import { type AnyPlan, PlanView } from "./plan";

/** A request of the typed API. Its `ifVersion` names what the user saw. */
export interface Request {
  method: string;
  path: string;
  params?: Params;
  body?: object;
}

/** A request whose dry run has succeeded. */
export interface Planned<P = AnyPlan> {
  request: Request;
  plan: P;
  /** Whether it overrides the lock of a running deployment. */
  supersedes: boolean;
}

export type AnyStart = Partial<Started & StartedRun>;

function send<T>({ method, path, params, body }: Request, extra: Params): Promise<T | undefined> {
  return request(method, `${path}${encode({ ...params, ...extra })}`, body);
}

/** Makes a dry run. It forces the request only if a deployment is in the way, which the plan then says. */
export async function prepare<P = AnyPlan>(request: Request): Promise<Planned<P>> {
  const attempt = async (supersedes: boolean): Promise<Planned<P>> => {
    const plan = await send<P>(request, { dryRun: "true", force: supersedes ? "true" : null });
    return { request, plan: plan ?? ({} as P), supersedes };
  };
  return attempt(false).catch((error) => (error instanceof ApiError && error.isLocked ? attempt(true) : Promise.reject(error)));
}

/** Submits a request. A release or another operation is rejected unless it still has the plan that the user saw. */
export async function apply({ request, plan, supersedes }: Planned<unknown>): Promise<AnyStart> {
  const { steps, version, digest } = plan as AnyPlan;
  const condition: Params = steps && version ? { ifVersion: version } : { plan: digest };
  return (await send<AnyStart>(request, { ...condition, force: supersedes ? "true" : null })) ?? {};
}

export function Superseding({ planned }: { planned: Planned<unknown> }): VNode | null {
  return planned.supersedes ? <p class="notice warn">A deployment is running. This change supersedes it.</p> : null;
}

interface Props {
  label: string;
  subject: string;
  danger?: boolean;
  /** The inputs of a first step. Without them, the dialog opens with the plan. */
  fields?: ComponentChildren;
  build: (form: Form, parsed: Parsed) => Request;
  done?: (started: AnyStart, form: Form) => void;
  /** Describes the effect, beside the plan. */
  children?: ComponentChildren;
}

/** A button for a change. It is hidden in the past and for a journal copy. */
export function Change(props: Props): VNode | null {
  return <Opener {...props} dialog={(close) => <Steps {...props} close={close} />} />;
}

function Steps({ danger, fields, build, done, children, close }: Props & { close: () => void }): VNode {
  const [step, setStep] = useState<{ planned: Planned; form: Form }>();
  const { busy, error, attempt } = useAttempt();
  const review = async (form: Form, parsed: Parsed): Promise<void> => setStep({ planned: await prepare(build(form, parsed)), form });
  useEffect(() => void (fields || attempt(() => review({}, {}))), []);
  const submit = (form: HTMLFormElement): void => {
    if (!step) return attempt(async () => review(...(await read(form))), form);
    attempt(async () => {
      const started = await apply(step.planned);
      close();
      done?.(started, step.form);
    });
  };
  return (
    <Dialog submit={submit}>
      {fields && (
        <div class="stack" hidden={!!step}>
          {fields}
        </div>
      )}
      {step && (
        <>
          {children}
          <PlanView plan={step.planned.plan} />
          <Superseding planned={step.planned} />
        </>
      )}
      <Failure error={error} />
      <div class="end">
        <button type="button" onClick={close}>
          Cancel
        </button>
        {step && fields && (
          <button type="button" onClick={() => attempt(async () => setStep(undefined))}>
            Back
          </button>
        )}
        <button class={danger && step ? "primary danger" : "primary"} disabled={busy}>
          {step ? "Confirm" : "Review"}
        </button>
      </div>
    </Dialog>
  );
}
