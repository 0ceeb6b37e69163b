// The releases of an application, and the actions that stop, start and roll it back.
import type { VNode } from "preact";
import { request } from "../api";
import type { Release, ServiceSummary } from "../responses";
import { link } from "../router";
import { applicationLink, groupPath } from "../workloads";
import { Action, useMay } from "./action";
import { Badge, Card, prose, Time } from "./basics";
import { Change, type Request } from "./change";
import type { Form } from "./form";
import { type Column, Rows } from "./table";

/** The releases are sorted with the newest first. */
interface Props {
  group: string;
  releases: Release[];
}

/** Without `to`, the master chooses the release, as for `mesolith compose rollback`. */
export function RollBack({ group, releases, to }: Props & { to?: number }): VNode {
  const saved = releases.filter((release) => release.snapshotAt && !release.withData && release.number > (to ?? 0));
  const fields = saved.length > 0 && (
    <>
      <label class="check">
        <input type="checkbox" name="withData" />
        <span>
          Also return the volumes to their snapshot, which discards newer data (<code>--with-data</code>)
        </span>
      </label>
      <label>
        Snapshot, if several fit
        <select name="snapshotOf">
          <option value="">The only one that fits</option>
          {saved.map(({ number }) => (
            <option key={number} value={number}>
              From before release {number}
            </option>
          ))}
        </select>
      </label>
    </>
  );
  const build = ({ withData, snapshotOf }: Form): Request => ({
    method: "POST",
    path: `releases/${groupPath(group)}/rollback`,
    body: { to, withData: !!withData, snapshotOf: withData && snapshotOf ? Number(snapshotOf) : undefined },
  });
  return <Change label={to ? "Roll back to this" : "Roll back"} subject={group} fields={fields} build={build} />;
}

export function StopAndStart({ group, services }: { group: string; services: ServiceSummary[] }): VNode {
  const own = services.filter((service) => service.state !== "removing");
  const lasting = own.filter((service) => !service.step);
  const control = (action: string) => () =>
    request("POST", `groups/${groupPath(group)}/control?force=true`, { action, services: own.map(({ id }) => id) });
  const warning = own.some((service) => service.deployment) && <p class="notice warn">A deployment is running. This supersedes it.</p>;
  return (
    <>
      {lasting.some((service) => !service.desired) && (
        <Action label="Start" subject={group} run={control("start")}>
          <p>The stopped services start in their containers, after their dependencies. A service that is scaled to zero stays so.</p>
          {warning}
        </Action>
      )}
      {lasting.some((service) => service.desired) && (
        <Action label="Stop" subject={group} danger run={control("stop")}>
          <p>All services stop, and keep their containers and volumes. Scheduled jobs still run.</p>
          {warning}
        </Action>
      )}
    </>
  );
}

/** Reports the latest release while it runs, and after it has failed. */
export function ReleaseNotice({ release }: { release?: Release }): VNode | null {
  if (!release || (release.endedAt && release.state !== "failed")) return null;
  const { number, state, detail, deploymentId } = release;
  return (
    <p class={`notice ${state === "failed" ? "bad" : "info"}`} role="status">
      <b>
        Release {number} {state === "failed" ? "has failed" : `is ${state === "saving" ? "taking a snapshot" : state}`}.
      </b>{" "}
      {detail && prose(detail.replace(/\.?$/, "."))}{" "}
      {deploymentId && <a href={link(["deployments", deploymentId])}>Show its deployment</a>}
    </p>
  );
}

function Details({ release: { kind, restores, withData, snapshotAt, detail, services } }: { release: Release }): VNode {
  const images = new Set(services.flatMap(({ image }) => image?.replace(/(@sha256:\w{12})\w+/, "$1") ?? []));
  const notes = [
    restores && `Rollback to release ${restores}${withData ? ", with its data" : ""}`,
    kind === "found" && "Deployed without a release",
    !withData && snapshotAt && "Has a snapshot of the earlier data",
    detail,
  ];
  return (
    <>
      {notes.map((note) => note && <div key={note}>{prose(note)}</div>)}
      <div class="muted">{[...images].join(", ")}</div>
    </>
  );
}

export function ReleaseTable({ group, releases }: Props): VNode {
  const mayChange = useMay()("define", group);
  const name = ({ number, deploymentId }: Release): VNode => (
    <a class="name" href={deploymentId ? link(["deployments", deploymentId]) : undefined}>
      Release {number}
    </a>
  );
  const badges = ({ state, current }: Release): VNode => (
    <span class="chips">
      <Badge state={state} />
      {current && <Badge state="current" />}
    </span>
  );
  const actions = ({ number, state, inPlace, hasSource }: Release): VNode => (
    <div class="end">
      {mayChange && state === "succeeded" && !inPlace && <RollBack group={group} releases={releases} to={number} />}
      {hasSource && <a href={applicationLink(group, { tab: "file", release: number, at: null })}>View file</a>}
    </div>
  );
  const columns: Column<Release>[] = [
    ["number", "Release", name],
    ["state", "State", badges],
    ["requested", "Requested", (release) => <Time value={release.requestedAt} />],
    ["author", "Author", (release) => release.author],
    ["details", "Details", (release) => <Details release={release} />, "wide"],
    ["actions", "Actions", actions],
  ];
  return (
    <Card name="Releases">
      <Rows columns={columns} rows={releases} empty="No releases." />
    </Card>
  );
}
