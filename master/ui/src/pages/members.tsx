// The members of each namespace, and the administrators, who alone can change both.
import type { VNode } from "preact";
import { get, request, useApi } from "../api";
import { Action } from "../components/action";
import { Card, Empty, Load } from "../components/basics";
import { useWorkloads } from "../components/builtin";
import { Field, type Form } from "../components/form";
import { type Column, Rows } from "../components/table";
import { title } from "../format";
import type { Administrators, Identity, Member, Namespace, Namespaces } from "../responses";

const GROUP = "group:";
const LEVELS: Record<string, string> = { viewer: "Views workloads and logs", operator: "Deploys, opens shells and sets secrets" };
const NAME = (
  <>
    <Field name="name" label="Principal, or group:NAME for a single sign-on group" parser="member" required />
    <p class="muted">
      This creates no account. Without single sign-on or a password, the principal needs a token: <code>mesolith token create NAME</code>
    </p>
  </>
);

function Name({ name }: { name: string }): VNode {
  return name.startsWith(GROUP) ? (
    <span class="name">
      {name.slice(GROUP.length)} <span class="badge">Group</span>
    </span>
  ) : (
    <span class="name">{name}</span>
  );
}

function Level({ current }: { current: string }): VNode {
  return (
    <>
      {Object.entries(LEVELS).map(([level, effect]) => (
        <label key={level} class="check">
          <input type="radio" name="level" value={level} defaultChecked={level === current} /> {title(level)}: {effect.toLowerCase()}
        </label>
      ))}
    </>
  );
}

function Team({ namespace, mayChange }: { namespace: Namespace; mayChange: boolean }): VNode {
  const set = (name: string, level: string | null): Promise<unknown> =>
    request("POST", `namespaces/${encodeURIComponent(namespace.name)}/members`, { name, level });
  const actions = ({ name, level }: Member): VNode => (
    <div class="end">
      <Action label="Change" subject={name} run={(form) => set(name, form.level)}>
        <Level current={level} />
      </Action>
      <Action label="Remove" subject={name} danger run={() => set(name, null)}>
        <p>This membership of {namespace.name} ends at once. The workloads keep running.</p>
      </Action>
    </div>
  );
  const columns: Column<Member>[] = [
    ["name", "Member", ({ name }) => <Name name={name} />],
    ["level", "Level", ({ level }) => title(level)],
    ["effect", "Permissions", ({ level }) => LEVELS[level], "wide"],
  ];
  if (mayChange) columns.push(["actions", "Actions", actions]);
  const add = mayChange && (
    <Action label="Add member" subject={namespace.name} run={({ name, level }) => set(name.trim(), level)}>
      {NAME}
      <Level current="viewer" />
    </Action>
  );
  return (
    <Card name={`Namespace ${namespace.name}`} aside={add}>
      <Rows columns={columns} rows={namespace.members} empty="No members." />
    </Card>
  );
}

function AdministratorList({ names }: { names: string[] }): VNode {
  const send = (method: string, name: string): Promise<unknown> => request(method, `administrators/${encodeURIComponent(name)}`);
  const remove = (name: string): VNode => (
    <div class="end">
      <Action label="Remove" subject={name} danger run={() => send("DELETE", name)}>
        <p>It is no longer an administrator, and keeps its memberships.</p>
      </Action>
    </div>
  );
  const columns: Column<string>[] = [
    ["name", "Administrator", (name) => <Name name={name} />, "wide"],
    ["actions", "Actions", remove],
  ];
  const add = (
    <Action label="Add administrator" subject="cluster" danger run={({ name }) => send("PUT", name.trim())}>
      {NAME}
      <p>An administrator can change everything, and run commands as root on every host.</p>
    </Action>
  );
  return (
    <Card name="Administrators" aside={add}>
      <Rows columns={columns} rows={names} empty="None was added, so only the ACLs decide." />
    </Card>
  );
}

function Lists({ namespaces, administrators }: { namespaces: Namespace[]; administrators?: string[] }): VNode {
  const create = async (form: Form): Promise<unknown> => {
    // The request also succeeds for a namespace that exists.
    const [name, current] = [form.name.trim(), await get<Namespaces>("/api/workloads/namespaces", {})];
    if (current.namespaces.some((it) => it.name === name)) throw new Error(`The namespace ${name} exists already.`);
    return request("PUT", `namespaces/${encodeURIComponent(name)}`, { members: [] });
  };
  return (
    <div class="stack">
      {administrators ? (
        <div class="end">
          <Action label="Create namespace" subject="cluster" run={create}>
            <Field name="name" label="Name" placeholder="shop" required />
          </Action>
        </div>
      ) : (
        <p class="muted">Only an administrator can change members.</p>
      )}
      {namespaces.map((namespace) => (
        <Team key={namespace.name} namespace={namespace} mayChange={!!administrators} />
      ))}
      {!namespaces.length && <Empty>No namespaces. A namespace gives a team its own services, jobs and secrets.</Empty>}
      {administrators && <AdministratorList names={administrators} />}
    </div>
  );
}

function Administration({ namespaces }: Namespaces): VNode {
  return (
    <Load result={useWorkloads<Administrators>("administrators")}>
      {({ administrators }) => <Lists namespaces={namespaces} administrators={administrators} />}
    </Load>
  );
}

export function Members(): VNode {
  // A refused request would be audited at every poll.
  const View = useApi<Identity>("/api/auth/whoami", {}, false).data?.administrator ? Administration : Lists;
  return <Load result={useWorkloads<Namespaces>("namespaces")}>{({ namespaces }) => <View namespaces={namespaces} />}</Load>;
}
