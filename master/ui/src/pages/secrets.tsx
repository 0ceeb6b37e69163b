// The table of secrets. The master never returns a value.
import type { VNode } from "preact";
import { request } from "../api";
import { Action } from "../components/action";
import { Time } from "../components/basics";
import { Field, paged, useWorkloads } from "../components/builtin";
import { type Column, Table } from "../components/table";
import { link } from "../router";

interface Secret {
  name: string;
  changedAt: string;
  services: string[];
  outdatedServices: string[];
  jobs: string[];
}

function path(name: string): string {
  return `secrets/${encodeURIComponent(name)}`;
}

function set(name: string, { value, force }: Record<string, string>): Promise<void> {
  return request("PUT", `${path(name)}?force=${Boolean(force)}`, new Blob([value]));
}

async function create(secrets: Secret[], form: Record<string, string>): Promise<void> {
  const name = form.name.replace(/^\/+/, "");
  if (secrets.some((it) => it.name === name)) throw new Error(`Secret “${name}” exists already.`);
  await set(name, form);
}

function ValueField(): VNode {
  return (
    <label>
      Value
      <textarea name="value" rows={4} required autocomplete="off" autocapitalize="off" spellcheck={false} />
    </label>
  );
}

function users({ services, outdatedServices, jobs }: Secret): VNode[] {
  const ofServices = services.map((id) => (
    <div key={id}>
      <a href={link(["services", ...id.split("/").filter(Boolean)])}>{id}</a>
      {outdatedServices.includes(id) && " (earlier value)"}
    </div>
  ));
  const ofJobs = jobs.map((name) => (
    <div key={name}>
      Job <a href={link(["jobs", name])}>{name}</a>
    </div>
  ));
  return [...ofServices, ...ofJobs];
}

function actions({ name, services }: Secret): VNode {
  return (
    <div class="end">
      <Action label="Change" subject={name} run={(form) => set(name, form)}>
        <ValueField />
        {services.length > 0 && (
          <>
            <p>A new value starts a rolling update of {services.join(", ")}.</p>
            <label>
              <span>
                <input type="checkbox" name="force" /> Supersede their running deployments
              </span>
            </label>
          </>
        )}
      </Action>
      <Action label="Remove" subject={name} danger run={() => request("DELETE", path(name))}>
        <p>All its values are deleted. A secret that is in use cannot be removed.</p>
      </Action>
    </div>
  );
}

const COLUMNS: Column<Secret>[] = [
  ["name", "Secret", (it) => <span class="name">{it.name}</span>],
  ["changed", "Changed", (it) => <Time value={it.changedAt} />],
  ["users", "Used by", users, "wide"],
  ["actions", "Actions", actions],
];

export function Secrets(): VNode {
  const result = useWorkloads<{ secrets: Secret[] }>("secrets");
  const page = paged(
    result,
    (it) => it.secrets,
    (it) => it.name,
  );
  return (
    <Table result={page} columns={COLUMNS} empty="No secrets.">
      <div class="end">
        <Action label="Create" subject="secret" run={(form) => create(result.data?.secrets ?? [], form)}>
          <Field name="name" label="Name" placeholder="shop/password" required />
          <ValueField />
        </Action>
      </div>
    </Table>
  );
}
