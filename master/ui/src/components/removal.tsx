// The removal of an application, and what an application loses with one of its services.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { OperationPlan } from "../responses";
import { link } from "../router";
import { groupOf, groupPath } from "../workloads";
import { Change, prepare, type Request } from "./change";
import { Failure, Field, type Form } from "./form";
import { PlanView } from "./plan";

const removal = (group: string, body: object): Request => ({ method: "POST", path: `removals/${groupPath(group)}`, body });

/** Sends the request of `mesolith compose -p NAME down`, or of `down -v`. */
export function RemoveApplication({ group }: { group: string }): VNode {
  const fields = (
    <>
      <p>Its services and jobs stop and are removed. Its volumes are kept, and the next deployment takes them up.</p>
      <Field name="destroy" label={`To destroy its named and anonymous volumes instead, type ${group}`} confirms />
    </>
  );
  const build = ({ destroy }: Form): Request => {
    if (destroy && destroy !== group) throw new Error(`Type ${group} to destroy the volumes, or nothing to keep them.`);
    return removal(group, { volumes: destroy ? "own" : null });
  };
  const done = (): void => location.assign(link(["applications"]));
  return <Change label="Remove application" subject={group} danger fields={fields} build={build} done={done} />;
}

/** Shows the master's plan for the application that loses a service. With the last one, it loses its file and its releases. */
export function RemovalEffects({ id }: { id: string }): VNode {
  const [{ plan, error }, setResult] = useState<{ plan?: OperationPlan; error?: Error }>({});
  const group = groupOf(id);
  useEffect(() => {
    if (!group) return;
    prepare<OperationPlan>(removal(group, { services: [id.split("/").at(-1)], scope: "services" })).then(
      ({ plan }) => setResult({ plan }),
      (error: Error) => setResult({ error }),
    );
  }, [id]);
  return plan ? <PlanView plan={plan} /> : <Failure error={error} />;
}
