// The page that deploys a pasted Compose file.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { StatusContext } from "../api";
import { values } from "../components/action";
import { Header } from "../components/basics";
import { Field } from "../components/builtin";
import { apply, type Planned, prepare } from "../components/change";
import { Source, Stages } from "../components/editor";
import { PlanView } from "../components/plan";
import { sentence } from "../format";
import type { ComposePlan } from "../responses";
import { link, route } from "../router";
import { applicationLink } from "../workloads";

const EXAMPLE = `services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]`;

function review(element: HTMLFormElement): Promise<Planned<ComposePlan>> {
  const { file, name, namespace, variables, removeOrphans } = values(element);
  const body = { file, name: name || undefined, namespace: namespace || undefined, variables, removeOrphans: !!removeOrphans };
  return prepare({ method: "POST", path: "compose", body });
}

function show({ plan }: Planned<ComposePlan>): VNode {
  const jobs = plan.jobs?.filter((it) => it.action !== "unchanged");
  return (
    <>
      {plan.warnings.map((it) => (
        <p key={it} class="notice warn">
          {it}
        </p>
      ))}
      <PlanView plan={{ ...plan, jobs }} />
      {plan.secrets.map((it) => (
        <p key={it}>
          The secret <b>{it}</b> is stored. A new value restarts its services.
        </p>
      ))}
      {!plan.services?.length && !jobs?.length && <p>{sentence(`no definition in ${plan.group} changes.`)}</p>}
    </>
  );
}

async function confirm(planned: Planned<ComposePlan>): Promise<void> {
  await apply(planned, { ifVersion: planned.plan.version });
  location.assign(applicationLink(planned.plan.group));
}

export function ComposePage(): VNode {
  const [may, { name, namespace }] = [useContext(StatusContext)?.may, route().query];
  const own = may && !may.define ? may.namespaces[0] : undefined;
  return (
    <>
      <Header parent="applications" name="Deploy a Compose file" />
      <Stages review={review} show={show} confirm={confirm} cancel={link(["applications"])}>
        <p class="muted">
          The file must be self-contained. For one that builds images, or that mounts or includes local files, run{" "}
          <code>mesolith compose up</code>.
        </p>
        <Source name="file" label="compose.yaml" placeholder={EXAMPLE} />
        <div class="card form">
          <Field name="name" label="Project name, unless the file has one" placeholder="shop" defaultValue={name} />
          <Field name="namespace" label="Namespace (optional)" defaultValue={namespace ?? own} />
          <Field name="variables" label="Variables, as in .env (optional)" placeholder="TAG=1.4" rows={2} />
          <label class="check">
            <input type="checkbox" name="removeOrphans" /> Remove the project's services that the file lacks
          </label>
        </div>
      </Stages>
    </>
  );
}
