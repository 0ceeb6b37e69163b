// The pages that create a service or a job, from a form or from a definition.
import type { ComponentChildren, VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import { get } from "../api";
import { type Form, values } from "../components/action";
import { Header } from "../components/basics";
import { Field, toYaml } from "../components/builtin";
import { apply, Failure, type Planned, prepare, useAttempt } from "../components/change";
import { definitionRequest, type Kind, nameOf, pageOf, parseDefinition, Source, Stages } from "../components/editor";
import { PlanView } from "../components/plan";
import type { NetworkOverview } from "../responses";
import { link } from "../router";

type Document = Record<string, unknown>;

/** As for `mesolith service run`. */
const UPDATE = { deadline: 600, autoRollback: true };
const CHECK = { interval: 2, timeout: 5, gracePeriod: 300, maxFailures: 3 };

const lines = (text = ""): string[] => text.split("\n").filter((it) => it.trim());
const unlessEmpty = <T extends object>(value: T): T | undefined =>
  Object.values(value).some((it) => it !== undefined) ? value : undefined;

function variable(line: string): [string, string] {
  const [, name, value] = /^\s*([^=\s]+)=(.*)$/.exec(line) ?? [];
  if (!name) throw new Error(`Invalid variable “${line}”: expected NAME=VALUE.`);
  return [name, value];
}

function container({ image, command, cpus, mem, environment }: Form): Document {
  return {
    image: image ? { name: image.trim(), runtime: "docker" } : undefined,
    command: command ? { shell: command } : undefined,
    resources: { cpus: Number(cpus), mem: Number(mem) },
    environment: unlessEmpty(Object.fromEntries(lines(environment).map(variable))),
  };
}

function placement({ role, constraints }: Form): Document | undefined {
  const rules = lines(constraints).map((it) => {
    const [field, operator, ...value] = it.trim().split(":");
    return { field, operator, value: value.join(":") || undefined };
  });
  return unlessEmpty({ role: role || undefined, constraints: unlessEmpty(rules) });
}

function service(form: Form, hasNetwork: boolean): Document {
  const { id, image, instances, port, host, health, volume, size } = form;
  const number = port ? Number(port) : undefined;
  if (image && !number && (host || health)) throw new Error("A host name or a health check needs the port that the image listens on.");
  // Without an image, the command runs on the host network, and finds its port in $PORT.
  const ports = image
    ? number && [{ name: "http", container: number, host: hasNetwork ? undefined : 0 }]
    : [{ name: "http", host: number ?? 0 }];
  const mounts = volume ? [{ path: volume, source: { volume: "data" } }] : undefined;
  const healthChecks = health ? [{ probe: { http: { port: { index: 0 }, path: health } }, ...CHECK }] : undefined;
  const template = {
    containers: [{ ...container(form), ports: ports || undefined, mounts, healthChecks }],
    network: image && number && !hasNetwork ? { bridge: {} } : undefined,
    volumes: volume ? [{ name: "data", size: Number(size) }] : undefined,
    routes: host ? [{ host: host.toLowerCase() }] : undefined,
  };
  return { id, instances: Number(instances), template, placement: placement(form), update: UPDATE };
}

function job(form: Form): Document {
  const { name, schedule, zone, parents, count, retries } = form;
  return {
    name,
    template: { containers: [container(form)] },
    placement: placement(form),
    schedule: schedule ? { expression: schedule, timeZone: zone || undefined } : undefined,
    parents: unlessEmpty(lines(parents.replaceAll(",", "\n")).map((it) => it.trim())),
    count: Number(count),
    retries: Number(retries),
  };
}

function Create({ kind, build, children }: { kind: Kind; build: (form: Form) => Promise<Document>; children: ComponentChildren }): VNode {
  const [[text, setText], name, { error, attempt }] = [useState<string>(), useRef(""), useAttempt()];
  const review = async (element: HTMLFormElement): Promise<Planned> => {
    const form = values(element);
    const document = text === undefined ? await build(form) : parseDefinition(form.definition);
    name.current = nameOf(kind, document);
    return prepare(definitionRequest(kind, document, "none"));
  };
  const confirm = (planned: Planned): Promise<void> => apply(planned).then(() => location.assign(pageOf(kind, name.current)));
  const convert = (form: HTMLFormElement | null): void => attempt(async () => form && setText(toYaml(await build(values(form)))));
  return (
    <>
      <Header parent={`${kind}s`} name={`Create a ${kind}`} />
      <Stages review={review} show={({ plan }) => <PlanView plan={plan} />} confirm={confirm} cancel={link([`${kind}s`])}>
        {text === undefined ? (
          <>
            <div class="card form">
              {children}
              <Field name="cpus" label="CPUs" type="number" defaultValue="0.1" required />
              <Field name="mem" label="Memory (MB)" type="number" defaultValue="128" required />
              <Field name="role" label="Role (optional)" />
              <Field name="environment" label="Environment, one NAME=VALUE per line" rows={3} />
              <Field name="constraints" label="Constraints, one per line" placeholder="hostname:UNIQUE" rows={3} />
            </div>
            <div>
              <button type="button" onClick={(event) => convert(event.currentTarget.form)}>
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
  const build = async (form: Form): Promise<Document> =>
    service(form, !!form.image && !!form.port && (await get<NetworkOverview>("/api/network", {})).isDefault);
  return (
    <Create kind="service" build={build}>
      <Field name="id" label="Id" placeholder="/shop/web" required />
      <Field name="image" label="Image (optional)" placeholder="nginx:1.27" />
      <Field name="command" label="Command (optional with an image)" placeholder="python3 -m http.server $PORT" />
      <Field name="instances" label="Instances" type="number" defaultValue="1" required />
      <Field name="port" label="Port that it listens on (optional)" type="number" placeholder="80" />
      <Field name="host" label="Host name for HTTPS (optional)" placeholder="shop.example.org" />
      <Field name="health" label="HTTP health check path (optional)" placeholder="/health" />
      <Field name="volume" label="Path of a persistent volume (optional)" placeholder="/var/lib/data" />
      <Field name="size" label="Size of that volume (MB)" type="number" defaultValue="1024" />
    </Create>
  );
}

export function CreateJob(): VNode {
  return (
    <Create kind="job" build={async (form) => job(form)}>
      <Field name="name" label="Name" required />
      <Field name="image" label="Image (optional)" />
      <Field name="command" label="Command (optional with an image)" />
      <Field name="schedule" label="Schedule: cron or ISO 8601 (optional)" placeholder="30 2 * * *" />
      <Field name="zone" label="Time zone" defaultValue={Intl.DateTimeFormat().resolvedOptions().timeZone} />
      <Field name="parents" label="Run after these jobs, with commas (optional)" />
      <Field name="count" label="Tasks per run" type="number" defaultValue="1" required />
      <Field name="retries" label="Retries of a failed task" type="number" defaultValue="0" required />
    </Create>
  );
}
