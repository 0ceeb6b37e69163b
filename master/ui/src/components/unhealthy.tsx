// The agents that are not offered because they cannot run tasks.
import type { VNode } from "preact";
import { useCluster } from "../api";
import { title } from "../format";
import { Card, prose } from "./basics";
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
  ["message", "Message", (it) => prose(it.message), "wide"],
];

/** Lists all unhealthy agents at the selected moment, or only the agent `id`. */
export function UnhealthyAgents({ id }: { id?: string }): VNode | null {
  const { data } = useCluster<{ agents: UnhealthyAgent[] }>("unhealthy-agents");
  const rows = data?.agents.filter((it) => !id || it.agent_id === id) ?? [];
  return rows.length ? (
    <Card name="Unhealthy agents" aside="Not offered until they recover">
      <Rows columns={COLUMNS} rows={rows} empty="" />
    </Card>
  ) : null;
}
