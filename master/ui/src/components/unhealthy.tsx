// The agents that are not offered because they cannot run tasks.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { StatusContext, useApi } from "../api";
import { title } from "../format";
import { route } from "../router";
import { Card } from "./basics";
import { AGENT, type Column, Rows } from "./table";

interface UnhealthyAgent {
  agent_id: string;
  hostname: string;
  cause: string;
  message: string;
}

const COLUMNS: Column<UnhealthyAgent>[] = [
  AGENT,
  ["cause", "Cause", (it) => <span class="badge bad">{title(it.cause)}</span>],
  ["message", "Message", (it) => it.message, "wide"],
];

function Current({ id }: { id?: string }): VNode | null {
  const { data } = useApi<{ agents: UnhealthyAgent[] }>("unhealthy-agents", {}, true);
  const rows = data?.agents.filter((it) => !id || it.agent_id === id) ?? [];
  return rows.length ? (
    <Card name="Unhealthy agents" aside="Not offered until they recover">
      <Rows columns={COLUMNS} rows={rows} empty="" />
    </Card>
  ) : null;
}

/** Lists all unhealthy agents, or only the agent `id`. Health is not recorded, so past states show nothing. */
export function UnhealthyAgents({ id }: { id?: string }): VNode | null {
  const status = useContext(StatusContext);
  return status && !status.read_only && !route().query.at ? <Current id={id} /> : null;
}
