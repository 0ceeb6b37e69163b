// What an operator must know about a takeover of Apache Mesos.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { StatusContext, useApi } from "../api";
import { route } from "../router";
import { Card, Empty } from "./basics";

interface Takeover {
  state: string;
  zookeeper: string;
  other_masters: string[];
  has_conflict: boolean;
}

function notice(it: Takeover): [string, string] | null {
  if (it.zookeeper === "unavailable") return ["ZooKeeper is unavailable", "The leader cannot publish itself, so no Mesos agent is offered."];
  if (it.has_conflict) return ["Conflicting masters", `Disable the other masters at this ZooKeeper path: ${it.other_masters.join(", ")}`];
  return it.state === "standby" ? ["Standing by", "Frameworks and Mesos agents are accepted after mesolith migrate --switch."] : null;
}

function Current(): VNode | null {
  const { data } = useApi<Takeover>("takeover", {}, true);
  const found = data && notice(data);
  return found ? (
    <Card name={found[0]} aside={<span class="badge bad">Needs attention</span>}>
      <Empty>{found[1]}</Empty>
    </Card>
  ) : null;
}

/** Shows the current state only, because ZooKeeper's entries are not recorded. */
export function TakeoverNotice(): VNode | null {
  const status = useContext(StatusContext);
  return status && !status.read_only && !route().query.at ? <Current /> : null;
}
