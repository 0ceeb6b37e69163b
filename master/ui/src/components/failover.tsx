// What would happen to a service with `failover` if its host failed now.
import type { VNode } from "preact";
import { duration } from "../format";
import type { FailoverOutlook } from "../responses";
import { prose } from "./basics";

function describe({ host, successor, lossSeconds, blocked }: FailoverOutlook): string {
  if (successor === null || lossSeconds === null) return `not possible: ${blocked ?? ""}`;
  return `to ${successor}, losing the last ${duration(lossSeconds * 1000)} of writes if ${host ?? "its host"} failed now`;
}

export function Failover({ outlooks }: { outlooks: FailoverOutlook[] }): VNode {
  const label = ({ index }: FailoverOutlook): string => (outlooks.length > 1 && index !== null ? `instance ${index}: ` : "");
  return (
    <>
      {outlooks.map((it) => (
        <div key={it.index}>{prose(label(it) + describe(it))}</div>
      ))}
    </>
  );
}
