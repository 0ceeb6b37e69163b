// How clients reach a service.
import type { VNode } from "preact";
import type { Service } from "../responses";

/** Lists the URLs, names and ports of a service. Returns nothing if it has none. */
export function addresses({ id, template, address, instances }: Service, isBrief = false): VNode | undefined {
  const cluster = typeof template.network === "object" && "cluster" in template.network ? template.network.cluster : undefined;
  const ports = template.containers.flatMap((it) => it.ports ?? []);
  const name = [...id.split("/").filter(Boolean).reverse(), "cluster.internal"].join(".");
  const own = ports.map((it) => it.container).filter(Boolean);
  const serving = instances.filter((it) => it.state === "serving" && it.ports.some(Boolean));
  const lines = [
    ...(cluster?.published ?? []).map((it) => (
      <>
        <code>
          {it.loopback ? "127.0.0.1:" : "port "}
          {it.port}
          {it.protocol === "udp" && "/udp"}
        </code>{" "}
        on every {it.loopback ? "" : "ingress "}host
      </>
    )),
    cluster && (
      <>
        <code title={address ?? undefined}>{own.length === 1 ? `${name}:${own[0]}` : name}</code> inside the cluster
      </>
    ),
    !cluster && serving.length > 0 && (
      <span class="chips">
        {serving.slice(0, 3).map((it) => (
          <HostPort key={it.id} host={it.host} port={it.ports.find(Boolean)!} />
        ))}
        {serving.length > 3 && `and ${serving.length - 3} more`}
      </span>
    ),
    ...ports.map(
      (it) =>
        !isBrief &&
        !cluster &&
        !!it.service && (
          <>
            <code>port {it.service}</code> on a load balancer
          </>
        ),
    ),
  ].filter(Boolean);
  return lines.length ? (
    <>
      {lines.map((it, i) => (
        <div key={i} class="address">
          {it}
        </div>
      ))}
    </>
  ) : undefined;
}

export function HostPort({ host, port }: { host: string; port: number }): VNode {
  const authority = `${host.includes(":") ? `[${host}]` : host}:${port}`;
  return (
    <a href={`http://${authority}/`} rel="noreferrer">
      {authority}
    </a>
  );
}
