// The role tree, with editors for weights and quota.
import type { VNode } from "preact";
import { call, get } from "../api";
import { Action } from "../components/action";
import { Chips } from "../components/basics";
import { Field, type Form, parse, type Parsed } from "../components/form";
import { ALLOCATION, ClusterTable, type Column, SHARE } from "../components/table";
import { megabytes, RESOURCES } from "../format";
import { route } from "../router";
import type { Allocation, Page } from "../types";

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

type Quantities = Record<string, { value: number }>;

const KINDS = ["guarantees", "limits"] as const;
/** The largest page of a table. */
const AGENTS_MAX = 10_000;

/** Rejects a resource that no agent has, because a misspelled limit limits nothing. */
async function checkNames(names: string[]): Promise<void> {
  const standard: string[] = RESOURCES.map(({ name }) => name);
  if (names.every((name) => standard.includes(name))) return;
  const { items } = await get<Page<{ resources: string }>>("agents", { limit: AGENTS_MAX });
  const known = new Set([...standard, ...items.flatMap(({ resources }) => resources.match(/(?<=^|;\s*)[^\s:({]+/g) ?? [])]);
  const unknown = names.find((name) => !known.has(name));
  if (unknown !== undefined)
    throw new Error(`No agent has the resource '${unknown}'. Use one of ${[...known].join(", ")}, or skip the checks.`);
}

function Quota({ role }: { role?: Role }): VNode {
  const run = async (form: Form, typed: Parsed): Promise<void> => {
    const name = role?.role ?? form.role.trim();
    const current = role ?? (await get<Page<Role>>("roles", { role: name })).items.find((it) => it.role === name);
    const stored = await parse(KINDS.map((kind) => ({ name: kind, parser: "quantities", text: current?.[kind] })));
    const names = (parsed: Parsed): string[] => KINDS.flatMap((kind) => Object.keys(parsed[kind] ?? {}));
    if (!form.force) await checkNames(names(typed).filter((it) => !names(stored).includes(it)));
    // The call replaces a quota as a whole, and only the form of a listed role has shown its current one.
    const [guarantees, limits] = KINDS.map((kind) => ({ ...(!role && (stored[kind] as Quantities)), ...(typed[kind] as Quantities) }));
    return call("UPDATE_QUOTA", { force: !!form.force, quota_configs: [{ role: name, guarantees, limits }] });
  };
  return (
    <Action needs="quota" label={role ? "Quota" : "Set quota"} subject={role?.role ?? "a role"} run={run}>
      <p>
        Write amounts as <code>cpus:8;mem:4GB</code>. Memory and disk without a unit are in MB.{" "}
        {role ? "Clear both fields to remove the quota." : "The role keeps the amounts that you omit."}
      </p>
      {!role && <Field name="role" label="Role" required />}
      <Field name="guarantees" label="Guarantees" parser="quantities" defaultValue={role?.guarantees ?? ""} />
      <Field name="limits" label="Limits" parser="quantities" defaultValue={role?.limits ?? ""} />
      <label class="check">
        <input type="checkbox" name="force" />
        Skip the checks of resource names, capacity and consumption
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
        run={(_, { weight }) => call("UPDATE_WEIGHTS", { weight_infos: [{ role: it.role, weight }] })}
      >
        <p>A role with twice the weight is entitled to twice the share of its siblings.</p>
        <Field name="weight" label="Weight" parser="number" defaultValue={String(it.weight)} required />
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

function quota({ guarantees, limits, consumed }: Role): VNode[] {
  const amounts = Object.entries({ Guarantees: guarantees, Limits: limits, Consumed: consumed });
  return amounts.flatMap(([label, text]) =>
    text ? (
      <div key={label} class="quota">
        <span class="muted">{label}</span> <Chips text={text} />
      </div>
    ) : (
      []
    ),
  );
}

const COLUMNS: Column<Role>[] = [
  ["role", "Role", name],
  ["weight", "Weight", (it) => it.weight, "numeric"],
  SHARE,
  ...ALLOCATION,
  ["disk", "Disk", (it) => megabytes(it.disk), "numeric"],
  ["reserved", "Reserved", (it) => it.reserved && <Chips text={it.reserved} />],
  ["limits", "Quota", quota],
  ["frameworks", "Frameworks", (it) => it.frameworks, "numeric"],
  ["", "Actions", actions, "numeric"],
];

export function Roles(): VNode {
  return (
    <ClusterTable endpoint="roles" columns={COLUMNS} empty="No roles.">
      <div class="end">
        <Quota />
      </div>
    </ClusterTable>
  );
}
