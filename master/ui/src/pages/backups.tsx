// The backups of volumes, their restores, and the copies that hosts keep of replaced data.
import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { refresh, type Result, StatusContext, useApi } from "../api";
import { Action, useIsLive, useMay } from "../components/action";
import { Card, Empty, Load, Properties, prose, Tabs, Time } from "../components/basics";
import { paged } from "../components/builtin";
import { Change, type Request } from "../components/change";
import { Field, type Form } from "../components/form";
import { changeBackups, RestoreButton } from "../components/restore";
import { type Column, Rows, Table } from "../components/table";
import { bytes, dateTime, duration, sentence } from "../format";
import type { BackupDrill, BackupOverview, BackupSubject, KeptCopies, KeptCopy, UnprotectedMount, VolumeBackup, VolumeTransfer } from "../responses";

/** The number of ended transfers that are shown. */
const ENDED_MAX = 5;
const PHASE_TONES: Record<string, string> = { done: "good", failed: "bad", waiting: "warn" };

async function deleteCopy(id: string): Promise<void> {
  await changeBackups("DELETE", `copies/${id}`);
  refresh();
}

function Names({ names }: { names: string[] }): VNode {
  return (
    <>
      {names.map((name) => (
        <div key={name} class="name">
          {name}
        </div>
      ))}
    </>
  );
}

function State({ subject }: { subject: BackupSubject }): VNode {
  const { isExcluded, isOverdue, isOnOwnDisk, failure, progress, lastMs } = subject;
  if (isExcluded) return <span class="badge">Opted out</span>;
  const saved = isOnOwnDisk ? ["On its own disk", "warn"] : lastMs ? ["Current", "good"] : ["No backup yet", "warn"];
  const [label, tone] = failure ? ["Failed", "bad"] : isOverdue ? ["Overdue", "bad"] : saved;
  return (
    <>
      <span class={`badge ${tone}`}>{label}</span> {prose(progress ?? failure)}
    </>
  );
}

function Drill({ drill }: { drill?: BackupDrill }): VNode {
  if (!drill) return <span class="muted">None</span>;
  return (
    <>
      <span class={`badge ${drill.failure ? "bad" : "good"}`}>{drill.failure ? "Failed" : "Extracted"}</span> <Time value={drill.atMs} />
      {drill.failure && <div>{prose(drill.failure)}</div>}
    </>
  );
}

function Volumes({ result }: { result: Result<BackupOverview> }): VNode {
  const drills = new Map(result.data?.drills.map((it) => [it.volume, it]));
  const columns: Column<BackupSubject>[] = [
    ["name", "Subject", (it) => <Names names={[it.name]} />],
    ["host", "Host", (it) => it.host],
    ["latest", "Latest backup", (it) => it.lastMs !== null && <Time value={it.lastMs} />],
    ["state", "State", (it) => <State subject={it} />, "wide"],
    ["drill", "Last drill", (it) => it.host && <Drill drill={drills.get(it.name)} />],
  ];
  const page = paged(
    result,
    (it) => it.subjects,
    (it) => it.name,
  );
  return <Table result={page} columns={columns} empty="No volumes." />;
}

function Restore({ backup: { volumes, snapshot, atMs } }: { backup: VolumeBackup }): VNode | null {
  const may = useMay();
  return volumes.every((it) => may("define", it)) ? (
    <div class="end">
      <RestoreButton subject={volumes.join(", ")} path="restores" body={{ snapshot }}>
        <p>
          The data returns to <b>{dateTime(atMs)}</b>, and the services that use it stop briefly. The present data stays under “Kept
          copies” for seven days.
        </p>
      </RestoreButton>
    </div>
  ) : null;
}

const BACKUP_COLUMNS: Column<VolumeBackup>[] = [
  ["time", "Time", (it) => <Time value={it.atMs} />],
  ["volumes", "Volumes", (it) => <Names names={it.volumes} />, "wide"],
  ["snapshot", "Snapshot", (it) => <code>{it.snapshot.slice(0, 8)}</code>],
  ["size", "Size", (it) => bytes(it.bytes), "numeric"],
  ["actions", "Actions", (it) => <Restore backup={it} />],
];

function History({ result }: { result: Result<BackupOverview> }): VNode {
  const page = paged(
    result,
    (it) => [...it.backups].reverse(),
    (it) => it.volumes.join(" "),
  );
  return <Table result={page} columns={BACKUP_COLUMNS} empty="No backups." />;
}

function CopyActions({ copy, all }: { copy: KeptCopy; all: KeptCopy[] }): VNode | null {
  // Volumes that were replaced together return together.
  const together = all.filter((it) => it.id === copy.id || (copy.transfer !== null && it.transfer === copy.transfer && !it.isDeleting));
  const copies = together.map((it) => it.id);
  return useMay()("define", copy.volume) && !copy.isDeleting ? (
    <div class="end">
      <RestoreButton subject={together.map((it) => it.volume).join(", ")} path="reinstatements" body={{ copies }}>
        <p>
          The data returns to what {copy.host} set aside at <b>{dateTime(copy.keptMs)}</b>, and the services that use it stop briefly. The
          present data is kept in turn.
        </p>
        {together.some((it) => !it.isIntact) && <p class="notice warn">This copy may be incomplete.</p>}
      </RestoreButton>
      <Action label="Delete" subject={`the copy of ${copy.volume}`} danger run={() => deleteCopy(copy.id)}>
        <p>It is deleted from {copy.host} for good. It may have writes that no backup has.</p>
      </Action>
    </div>
  ) : null;
}

function Copies(): VNode {
  const result = useApi<KeptCopies>("/api/backups/copies", {}, true);
  const unlisted = result.data?.unlistedHosts ?? [];
  const columns: Column<KeptCopy>[] = [
    ["kept", "Kept", (it) => <Time value={it.keptMs} />],
    ["volume", "Volume", (it) => <Names names={[it.volume]} />, "wide"],
    ["host", "Host", (it) => it.host],
    ["kind", "Kind", (it) => `${sentence(it.kind)}${it.isIntact ? "" : ", may be incomplete"}`],
    ["size", "Size", (it) => it.bytes !== null && bytes(it.bytes), "numeric"],
    ["expires", "Expires", (it) => (it.isDeleting ? "Now" : it.expiresMs === null ? "Never" : <Time value={it.expiresMs} />)],
    ["actions", "Actions", (it) => <CopyActions copy={it} all={result.data?.copies ?? []} />],
  ];
  const page = paged(
    result,
    (it) => [...it.copies].reverse(),
    (it) => it.volume,
  );
  return (
    <div class="stack">
      {unlisted.length > 0 && <p class="notice warn">The copies on {unlisted.join(", ")} are not listed, because their agents are disconnected or need an upgrade.</p>}
      <Table result={page} columns={columns} empty="No host keeps a copy." />
    </div>
  );
}

function source({ backupMs, keptMs }: VolumeTransfer): string {
  if (backupMs !== null) return `Backup of ${dateTime(backupMs)}`;
  return keptMs === null ? "Move" : `Copy of ${dateTime(keptMs)}`;
}

const TRANSFER_COLUMNS: Column<VolumeTransfer>[] = [
  ["began", "Began", (it) => <Time value={it.atMs} />],
  ["volumes", "Volumes", (it) => <Names names={it.volumes} />],
  ["source", "Source", source],
  ["host", "Target", (it) => it.host],
  [
    "phase",
    "Phase",
    (it) => (
      <>
        <span class={`badge ${PHASE_TONES[it.phase] ?? "info"}`}>{sentence(it.phase)}</span> {prose(it.detail)}
      </>
    ),
    "wide",
  ],
];

const UNPROTECTED_COLUMNS: Column<UnprotectedMount>[] = [
  ["workload", "Service or job", (it) => <Names names={[it.workload]} />],
  ["path", "Mount", (it) => <code>{it.path}</code>],
  ["reason", "Reason", (it) => prose(it.reason), "wide"],
];

/** Sends the request of `mesolith backup now`. */
function BackUpNow(): VNode | null {
  const may = useContext(StatusContext)?.may;
  const own = may && !may.define ? may.namespaces[0] : undefined;
  const label = own ? "Namespace, application or service" : "Application or service (optional; by default all volumes and the cluster)";
  const fields = <Field name="path" label={label} placeholder="/shop" defaultValue={own && `/${own}`} required={!!own} />;
  const build = ({ path }: Form): Request => ({ method: "POST", path: "backups", body: { path: path.trim() || null } });
  return useMay()("define", "") ? (
    <div class="end">
      <Change label="Back up now" subject="volumes" fields={fields} build={build} />
    </div>
  ) : null;
}

function Summary({ overview, result }: { overview: BackupOverview; result: Result<BackupOverview> }): VNode {
  const { isEnabled, isRehearsal, intervalMs, retentionMs, repository, transfers, drills, unprotected } = overview;
  const off = isRehearsal ? "Off, because this cluster is a rehearsal" : prose("off. An administrator runs `mesolith backup enable`.");
  const recent = transfers.filter((it, position) => !["done", "failed"].includes(it.phase) || position + ENDED_MAX >= transfers.length);
  return (
    <div class="stack">
      {isEnabled && <BackUpNow />}
      <Properties
        items={{
          Schedule: isEnabled ? `Every ${duration(intervalMs)}, retained for ${duration(retentionMs)}` : off,
          Repository: repository,
          "Last drill": isEnabled && <Drill drill={drills.at(-1)} />,
        }}
      />
      {recent.length > 0 && (
        <Card name="Restores and moves">
          <Rows columns={TRANSFER_COLUMNS} rows={recent.reverse()} empty="" />
        </Card>
      )}
      <Tabs
        tabs={[
          ["volumes", "Volumes", <Volumes key="volumes" result={result} />],
          ["history", "History", <History key="history" result={result} />],
          ["copies", "Kept copies", <Copies key="copies" />],
        ]}
      />
      {unprotected.length > 0 && (
        <Card name="Data that no backup has">
          <Rows columns={UNPROTECTED_COLUMNS} rows={unprotected} empty="" />
        </Card>
      )}
    </div>
  );
}

export function Backups(): VNode {
  const isLive = useIsLive();
  const result = useApi<BackupOverview>(isLive ? "backups" : "", {}, true);
  if (!isLive) return <Empty>Backups are shown only for the present of a running cluster.</Empty>;
  return <Load result={result}>{(overview) => <Summary overview={overview} result={result} />}</Load>;
}
