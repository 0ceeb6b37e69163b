// The table of secrets. The master never returns a value.
import type { VNode } from "preact";
import { useMay } from "../components/action";
import { Time } from "../components/basics";
import { paged, useWorkloads } from "../components/builtin";
import { Change, type Request } from "../components/change";
import { Field } from "../components/form";
import { type Column, Table } from "../components/table";
import type { Secret, Secrets as SecretsResponse } from "../responses";
import { link } from "../router";

function path(name: string): string {
  return `secrets/${encodeURIComponent(name.replace(/^\/+/, ""))}`;
}

function set(name: string, value: string, ifVersion: string): Request {
  return { method: "PUT", path: path(name), params: { ifVersion }, body: new Blob([value]) };
}

const VALUE = <Field name="value" label="Value" rows={4} required />;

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

function Actions({ secret: { name, version, services } }: { secret: Secret }): VNode | null {
  return useMay()("define", name) ? (
    <div class="end">
      <Change label="Change" subject={name} fields={VALUE} build={({ value }) => set(name, value, version)}>
        <p>The value is replaced{services.length > 0 && `, and ${services.join(", ")} get it in a rolling update`}.</p>
      </Change>
      <Change label="Remove" subject={name} danger build={() => ({ method: "DELETE", path: path(name), params: { ifVersion: version } })}>
        <p>All its values are deleted.</p>
      </Change>
    </div>
  ) : null;
}

const COLUMNS: Column<Secret>[] = [
  ["name", "Secret", (it) => <span class="name">{it.name}</span>],
  ["changed", "Changed", (it) => <Time value={it.changedAt} />],
  ["users", "Used by", users, "wide"],
  ["actions", "Actions", (it) => <Actions secret={it} />],
];

export function Secrets(): VNode {
  const result = useWorkloads<SecretsResponse>("secrets");
  const page = paged(
    result,
    (it) => it.secrets,
    (it) => it.name,
  );
  const may = useMay();
  const fields = (
    <>
      <Field name="name" label="Name" placeholder="shop/password" required />
      {VALUE}
    </>
  );
  return (
    <Table result={page} columns={COLUMNS} empty="No secrets.">
      <div class="end">
        {may("define", "") && (
          <Change label="Create" subject="secret" fields={fields} build={({ name, value }) => set(name, value, "none")}>
            <p>The value is encrypted and stored. No page or API shows it again.</p>
          </Change>
        )}
      </div>
    </Table>
  );
}
