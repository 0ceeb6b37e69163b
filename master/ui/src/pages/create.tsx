// The pages that create a service or a job, from a form or from a definition.
import type { ComponentChildren, VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import { get } from "../api";
import { Header } from "../components/basics";
import { toYaml } from "../components/builtin";
import { apply, type Planned, prepare } from "../components/change";
import { pageKey } from "../components/draft";
import { definitionRequest, type Kind, nameOf, pageOf, parseDefinition, Source, Stages } from "../components/editor";
import { Failure, Field, type Form, type Parsed, read, useAttempt } from "../components/form";
import { PlanView } from "../components/plan";
import { drafts } from "../drafts";
import type { NetworkOverview } from "../responses";
import { link } from "../router";

type Document = Record<string, unknown>;

/** As for `mesolith service run`. */
const UPDATE = { deadline: 600, autoRollback: true };
const CHECK = { interval: 2, timeout: 5, gracePeriod: 300, maxFailures: 3 };

const unlessEmpty = <T extends object>(value: T): T | undefined =>
  Object.values(value).some((it) => it !== undefined) ? value : undefined;

function container({ image, command }: Form, { cpus, mem, environment }: Parsed): Document {
  return {
    image: image ? { name: image.trim(), runtime: "docker" } : undefined,
    command: command ? { shell: command } : undefined,
    resources: { cpus, mem },
    environment: environment && Object.fromEntries(environment as [string, string][]),
  };
}

function placement({ role }: Form, { constraints }: Parsed): Document | undefined {
  return unlessEmpty({ role: role.trim() || undefined, constraints });
}

function service(form: Form, parsed: Parsed, hasNetwork: boolean): Document {
  const [{ id, image, mounts: path }, { instances, ports: port, routes: route, healthChecks: health, size }] = [form, parsed];
  if (image && !port && (route || health)) throw new Error("A host name or a health check needs the port that the image listens on.");
  // Without an image, the command runs on the host network, and finds its port in $PORT.
  const ports = image ? port && [{ name: "http", container: port, host: hasNetwork ? undefined : 0 }] : [{ name: "http", host: port ?? 0 }];
  const mounts = path ? [{ path, source: { volume: "data" } }] : undefined;
  const healthChecks = health && [{ probe: { http: { port: { index: 0 }, path: health } }, ...CHECK }];
  const template = {
    containers: [{ ...container(form, parsed), ports: ports || undefined, mounts, healthChecks }],
    network: image && port && !hasNetwork ? { bridge: {} } : undefined,
    volumes: path ? [{ name: "data", size }] : undefined,
    routes: route && [route],
  };
  return { id: id.trim(), instances, template, placement: placement(form, parsed), update: UPDATE };
}

function job(form: Form, parsed: Parsed): Document {
  const [{ name, schedule, timeZone, parents }, { count, retries }] = [form, parsed];
  return {
    name,
    template: { containers: [container(form, parsed)] },
    placement: placement(form, parsed),
    schedule: schedule ? { expression: schedule, timeZone: timeZone || undefined } : undefined,
    parents: parents.trim() ? parents.split(",").map((it) => it.trim()) : undefined,
    count,
    retries,
  };
}

interface Props {
  kind: Kind;
  build: (form: Form, parsed: Parsed) => Promise<Document>;
  /** The fields that only this kind has. Each is named after its key in a definition, so that its errors have its label. */
  children: ComponentChildren;
}

function Create({ kind, build, children }: Props): VNode {
  const [text, setText] = useState(() => drafts.get(pageKey())?.values.definition as string | undefined);
  const [title, name, { error, attempt }] = [`Create a ${kind}`, useRef(""), useAttempt()];
  const review = async (element: HTMLFormElement): Promise<Planned> => {
    const [form, parsed] = await read(element);
    const document = text === undefined ? await build(form, parsed) : parseDefinition(form.definition);
    name.current = nameOf(kind, document);
    return prepare(definitionRequest(kind, document, "none"));
  };
  const confirm = (planned: Planned): Promise<void> => apply(planned).then(() => location.assign(pageOf(kind, name.current)));
  const convert = async (form: HTMLFormElement): Promise<void> => {
    const [definition, draft] = [toYaml(await build(...(await read(form)))), drafts.get(pageKey())];
    if (draft) draft.values = { definition };
    setText(definition);
  };
  return (
    <>
      <Header parent={`${kind}s`} name={title} />
      <Stages title={title} review={review} show={({ plan }) => <PlanView plan={plan} />} confirm={confirm} cancel={link([`${kind}s`])}>
        {text === undefined ? (
          <>
            <div class="card form">
              {children}
              <Field name="cpus" label="CPUs" parser="amount" defaultValue="0.1" required />
              <Field name="mem" label="Memory, in MB or with a unit" parser="megabytes" defaultValue="128" required />
              <Field name="role" label="Role (optional)" />
              <Field name="environment" label="Environment, one NAME=VALUE per line" parser="variables" rows={3} />
              <Field name="constraints" label="Constraints, one per line" parser="constraints" placeholder="hostname:UNIQUE" rows={3} />
            </div>
            <div>
              <button type="button" onClick={({ currentTarget: { form } }) => form && attempt(() => convert(form), form)}>
                Edit or paste a definition
              </button>
            </div>
            <Failure error={error} />
          </>
        ) : (
          <Source
            name="definition"
            label={`Definition in the typed API's or ${kind === "job" ? "Chronos's" : "Marathon's"} format, as YAML or JSON`}
            text={text}
          />
        )}
      </Stages>
    </>
  );
}

export function CreateService(): VNode {
  const build = async (form: Form, parsed: Parsed): Promise<Document> =>
    service(form, parsed, !!form.image && !!parsed.ports && (await get<NetworkOverview>("/api/network", {})).isDefault);
  return (
    <Create kind="service" build={build}>
      <Field name="id" label="Id" placeholder="/shop/web" required />
      <Field name="image" label="Image (optional)" placeholder="nginx:1.27" />
      <Field name="command" label="Command (optional with an image)" placeholder="python3 -m http.server $PORT" />
      <Field name="instances" label="Instances" parser="count" defaultValue="1" required />
      <Field name="ports" label="Port that it listens on (optional)" parser="port" placeholder="80" />
      <Field name="routes" label="Host name for HTTPS (optional)" parser="route" placeholder="shop.example.org" />
      <Field name="healthChecks" label="HTTP health check path (optional)" parser="httpPath" placeholder="/health" />
      <Field name="mounts" label="Path of a persistent volume (optional)" placeholder="/var/lib/data" />
      <Field name="size" label="Size of the volume, in MB or with a unit" parser="volumeSize" defaultValue="1024" />
    </Create>
  );
}

export function CreateJob(): VNode {
  return (
    <Create kind="job" build={async (form, parsed) => job(form, parsed)}>
      <Field name="name" label="Name" required />
      <Field name="image" label="Image (optional)" />
      <Field name="command" label="Command (optional with an image)" />
      <Field name="schedule" label="Schedule: cron or ISO 8601 (optional)" placeholder="30 2 * * *" />
      <Field name="timeZone" label="Time zone" defaultValue={Intl.DateTimeFormat().resolvedOptions().timeZone} />
      <Field name="parents" label="Run after these jobs, with commas (optional)" />
      <Field name="count" label="Tasks per run" parser="count" defaultValue="1" required />
      <Field name="retries" label="Retries of a failed task" parser="count" defaultValue="0" required />
    </Create>
  );
}
