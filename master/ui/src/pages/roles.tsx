// The role tree, with editors for weights and quota.
import type { VNode } from "preact";
import { call, get } from "../api";
import { Action } from "../components/action";
import { Chips } from "../components/basics";
import { ALLOCATION, ClusterTable, type Column, SHARE } from "../components/table";
import { megabytes } from "../format";
import { route } from "../router";
import type { Allocation } from "../types";

interface Role extends Allocation {
  role: string;
  weight: number;
  share: number;
  disk: number;
  reserved: string;
  frameworks: number;
  consumed: string | null;
  guarantees: string | null;
  limits: string | null;
}

function quantities(text: string): Record<string, { value: number }> {
  const pairs = text
    .split(";")
    .filter((it) => it.trim())
    .map((part) => {
      const match = /^\s*([^:\s]+)\s*:\s*(\d*\.?\d+)\s*$/.exec(part);
      if (!match) throw new Error(`“${part}” is not of the form name:amount.`);
      return [match[1], { value: Number(match[2]) }];
    });
  return Object.fromEntries(pairs);
}

function Quota({ role }: { role?: Role }): VNode {
  const run = async (form: Record<string, string>): Promise<void> => {
    // The call replaces a quota as a whole, and this form has not shown the role's current one.
    const listed = role ? [] : (await get<{ items: Role[] }>("roles", { role: form.role })).items;
    const current = listed.find((it) => it.role === form.role);
    const [guarantees, limits] = (["guarantees", "limits"] as const).map((key) => quantities(`${current?.[key] ?? ""};${form[key]}`));
    return call("UPDATE_QUOTA", { force: !!form.force, quota_configs: [{ role: role?.role ?? form.role, guarantees, limits }] });
  };
  return (
    <Action needs="quota" label={role ? "Quota" : "Set quota"} subject={role?.role ?? "new role"} run={run}>
      <p>
        Write amounts as <code>cpus:8;mem:4096</code>, with memory and disk in MB.{" "}
        {role ? "Clear both fields to remove the quota." : "The role keeps the amounts that you omit."}
      </p>
      {!role && (
        <label>
          Role
          <input name="role" required />
        </label>
      )}
      <label>
        Guarantees
        <input name="guarantees" defaultValue={role?.guarantees ?? ""} />
      </label>
      <label>
        Limits
        <input name="limits" defaultValue={role?.limits ?? ""} />
      </label>
      <label class="check">
        <input type="checkbox" name="force" />
        Skip the capacity and consumption checks
      </label>
    </Action>
  );
}

function actions(it: Role): VNode {
  return (
    <div class="end">
      <Action
        needs="weight"
        label="Weight"
        subject={it.role}
        run={(form) => call("UPDATE_WEIGHTS", { weight_infos: [{ role: it.role, weight: Number(form.weight) }] })}
      >
        <p>A role with twice the weight is entitled to twice the share of its siblings.</p>
        <label>
          Weight
          <input name="weight" type="number" min="0.001" step="any" required defaultValue={String(it.weight)} />
        </label>
      </Action>
      {it.role !== "*" && <Quota role={it} />}
    </div>
  );
}

function name({ role }: Role): VNode {
  const { sort, search } = route().query;
  const depth = sort || search ? 0 : role.split("/").length - 1;
  return (
    <span class={depth ? "child" : "name"} style={{ marginLeft: `${Math.max(0, depth - 1) * 20}px` }}>
      {role}
    </span>
  );
}

const COLUMNS: Column<Role>[] = [
  ["role", "Role", name],
  ["weight", "Weight", (it) => it.weight, "numeric"],
  SHARE,
  ...ALLOCATION,
  ["disk", "Disk", (it) => megabytes(it.disk), "numeric"],
  ["reserved", "Reserved", (it) => it.reserved && <Chips text={it.reserved} />],
  ["consumed", "Consumed quota", (it) => it.consumed && <Chips text={it.consumed} />],
  ["guarantees", "Guarantees", (it) => it.guarantees && <Chips text={it.guarantees} />],
  ["limits", "Limits", (it) => it.limits && <Chips text={it.limits} />],
  ["frameworks", "Frameworks", (it) => it.frameworks, "numeric"],
  ["", "Actions", actions, "numeric"],
];

export function Roles(): VNode {
  return (
    <ClusterTable endpoint="roles" columns={COLUMNS} empty="No roles." isList>
      <div class="end">
        <Quota />
      </div>
    </ClusterTable>
  );
}
