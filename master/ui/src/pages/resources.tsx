// The offer, reservation and maintenance tables.
import type { VNode } from "preact";
import { Badge, Chips, Time } from "../components/basics";
import { AGENT, Choice, ClusterTable, type Column, FRAMEWORK, ROLE, STATE } from "../components/table";
import { duration, number, RESOURCES, shortIds } from "../format";
import { link, type Params, route } from "../router";
import type { OfFramework, OnAgent } from "../types";

interface Offer extends OnAgent, OfFramework {
  offer_id: string;
  role: string;
  resources: string;
  expires: number | null;
}

interface Reservation extends OnAgent {
  role: string;
  kind: string;
  name: string;
  amount: number;
  resources: string;
  volume_id: string | null;
  principal: string | null;
}

interface Machine {
  hostname: string;
  ip: string;
  state: string;
  start: number;
  end: number | null;
}

const OFFERS: Column<Offer>[] = [
  ["offer_id", "Offer", (it) => <code title={it.offer_id}>{shortIds(it.offer_id)}</code>],
  FRAMEWORK,
  ROLE,
  AGENT,
  ["cpus", "Resources", (it) => <Chips text={it.resources} />, "wide"],
  ["expires", "Expires", (it) => (it.expires ? <Time value={it.expires} /> : "Never")],
];

/** Formats a scalar. Ranges and sets, such as ports, have no amount, and are listed. */
function amount(it: Reservation): string {
  return /:([[{][^:]*)$/.exec(it.resources)?.[1] ?? (RESOURCES.find(({ name }) => name === it.name)?.format ?? number)(it.amount);
}

const RESERVATIONS: Column<Reservation>[] = [
  ROLE,
  ["kind", "Kind", (it) => <Badge state={it.kind} />],
  AGENT,
  ["name", "Resource", (it) => it.name],
  ["amount", "Amount", amount, "numeric"],
  ["volume_id", "Volume", (it) => it.volume_id, "wide"],
  ["principal", "Reserved by", (it) => it.principal],
];

const MACHINES: Column<Machine>[] = [
  [
    "hostname",
    "Machine",
    (it) => (
      <a class="name" href={link(["agents"], { search: it.hostname || it.ip })}>
        {it.hostname || it.ip}
      </a>
    ),
  ],
  ["ip", "IP address", (it) => it.ip],
  STATE,
  ["start", "Start", (it) => <Time value={it.start} />],
  ["end", "End", (it) => it.end && <Time value={it.end} />],
  ["", "Duration", (it) => (it.end ? duration(it.end - it.start) : "Indefinite")],
];

export function Offers({ filter }: { filter?: Params }): VNode {
  return <ClusterTable endpoint="offers" filter={filter} columns={OFFERS} empty="No outstanding offers." />;
}

export function Reservations({ filter }: { filter?: Params }): VNode {
  return (
    <ClusterTable
      endpoint="reservations"
      filter={{ ...filter, kind: route().query.kind }}
      columns={RESERVATIONS}
      sort="role"
      empty="No reservations or persistent volumes."
    >
      <Choice name="kind" values={["reservation", "volume"]} />
    </ClusterTable>
  );
}

export function Maintenance(): VNode {
  return <ClusterTable endpoint="maintenance" columns={MACHINES} sort="start" empty="No maintenance is scheduled." />;
}
