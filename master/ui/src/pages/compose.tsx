// The page that deploys a pasted Compose file, or an edit of an application's stored one.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { StatusContext } from "../api";
import { Empty, Header, Load, prose } from "../components/basics";
import { useWorkloads } from "../components/builtin";
import { apply, type Planned, prepare } from "../components/change";
import { Source, Stages } from "../components/editor";
import { Field, values } from "../components/form";
import { PlanView } from "../components/plan";
import { editLink, StoredVariables, useStoredSource } from "../components/stored-file";
import { sentence } from "../format";
import type { ComposePlan, Releases, StoredSource } from "../responses";
import { link, route } from "../router";
import { applicationLink } from "../workloads";

const EXAMPLE = `services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]`;

const REMOVE_ORPHANS = (
  <label class="check">
    <input type="checkbox" name="removeOrphans" />
    <span>
      Remove the project's services that the file lacks (<code>--remove-orphans</code>)
    </span>
  </label>
);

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
          {prose(it)}
        </p>
      ))}
      <PlanView plan={{ ...plan, jobs }} />
      {!plan.effects?.length && !jobs?.length && <p>{sentence(`nothing in ${plan.group} changes.`)}</p>}
    </>
  );
}

async function confirm(planned: Planned<ComposePlan>): Promise<void> {
  await apply(planned);
  location.assign(applicationLink(planned.plan.group));
}

function Draft({ group, source }: { group: string; source: StoredSource }): VNode {
  const { release, name, namespace, files } = source;
  const releases = useWorkloads<Releases>("releases", ...group.split("/").filter(Boolean)).data?.releases;
  const newer = releases?.find((other) => other.number > release && other.hasSource);
  const field = (index: number): string => (index ? `file${index}` : "file");
  const reviewEdit = (element: HTMLFormElement): Promise<Planned<ComposePlan>> => {
    const form = values(element);
    const otherFiles = Object.fromEntries(files.map((file, index) => [file.name, form[field(index)]]).slice(1));
    const options = { variables: form.variables, removeOrphans: !!form.removeOrphans, snapshot: !!form.snapshot };
    return prepare({ method: "POST", path: "compose", body: { release, name, namespace, file: form.file, otherFiles, ...options } });
  };
  return (
    <div class="stack">
      {newer && (
        <p class="notice warn" role="status">
          <b>
            Release {newer.number}
            {newer.author && ` by ${newer.author}`} is newer than this text.
          </b>{" "}
          Deploying this text undoes its changes. <a href={editLink(group, newer.number)}>Edit the newer file instead</a>
        </p>
      )}
      <Stages title={`Edit ${group}`} review={reviewEdit} show={show} confirm={confirm} cancel={applicationLink(group)}>
        <p class="muted">
          Built images, local files and secrets stay those of release {release}. Copy your edit to the project's repository, because the
          next <code>mesolith compose up</code> replaces it.
        </p>
        {files.map((file, index) => (
          <Source key={file.name} name={field(index)} label={file.name} text={file.text} />
        ))}
        <StoredVariables names={source.variables} />
        <div class="card form">
          <Field name="variables" label="Variables to add or change, as in .env" placeholder="TAG=1.4" rows={2} />
          {REMOVE_ORPHANS}
          <label class="check">
            <input type="checkbox" name="snapshot" /> Back up the volumes first, for a rollback with data
          </label>
        </div>
      </Stages>
    </div>
  );
}

export function EditApplication({ group }: { group: string }): VNode {
  return (
    <>
      <Header parent="applications" name={`Edit ${group}`} />
      <Load result={useStoredSource(group, route().query.release)}>
        {(source) =>
          source.redacted ? <Empty>You can only view {group}.</Empty> : <Draft key={source.release} group={group} source={source} />
        }
      </Load>
    </>
  );
}

export function ComposePage(): VNode {
  const [may, { name, namespace }] = [useContext(StatusContext)?.may, route().query];
  const own = may && !may.define ? may.namespaces[0] : undefined;
  return (
    <>
      <Header parent="applications" name="Deploy a Compose file" />
      <Stages title="Deploy a Compose file" review={review} show={show} confirm={confirm} cancel={link(["applications"])}>
        <p class="muted">
          The file must be self-contained. For one that builds images, or that mounts or includes local files, run{" "}
          <code>mesolith compose up</code>.
        </p>
        <Source name="file" label="compose.yaml" placeholder={EXAMPLE} />
        <div class="card form">
          <Field name="name" label="Project name, which overrides the file's" placeholder="shop" defaultValue={name} />
          <Field name="namespace" label={own ? "Namespace" : "Namespace (optional)"} defaultValue={namespace ?? own} required={!!own} />
          <Field name="variables" label="Variables, as in .env (optional)" placeholder="TAG=1.4" rows={2} />
          {REMOVE_ORPHANS}
        </div>
      </Stages>
    </>
  );
}
