//! The JSON bodies of `/api/backups`. Times are milliseconds since the epoch.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::credentials::Pruning;
use crate::listing::Listed;

/// The file in a node's directory that makes its master complete the restore of a cluster. It holds a [`Recovery`].
pub const RECOVERY_FILE: &str = "recovery.json";

/// The header of an extracted file's response with the time of its backup.
pub const BACKUP_TIME_HEADER: &str = "mesolith-backup-time";
/// The header of such a response with the number of directories that its archive has above the file.
pub const PARENTS_HEADER: &str = "mesolith-parents";
/// The header with which a master of the previous release omits the extended attributes of the archive's top entry.
pub const LACKS_ATTRIBUTES_HEADER: &str = "mesolith-lacks-attributes";

/// The names of the subjects that are not volumes.
pub const CLUSTER: &str = "(cluster)";
pub const VERIFICATION: &str = "(verification)";

/// A request that turns backups on, or changes their settings.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[schemars(rename = "BackupSettings")]
pub struct Settings {
    /// A location of restic.
    pub repository: String,
    /// The recovery key. Without it, the stored one is kept.
    pub key: Option<String>,
    /// The credentials of the storage, as restic's environment variables. Without any, the stored ones are kept.
    pub environment: BTreeMap<String, String>,
    pub interval_ms: Option<u64>,
    pub retention_ms: Option<u64>,
    /// Whether the storage denies deletions to these credentials. Without it, the same repository keeps its setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub append_only: Option<bool>,
    /// What deletes the expired backups from append-only storage. Without it, the same repository keeps its setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pruning: Option<Pruning>,
    /// Whether this cluster becomes the repository's owner, in place of another copy of itself.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub take_over: bool,
}

impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Settings").field("repository", &self.repository).finish_non_exhaustive()
    }
}

/// The key that opens the repository.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[expect(missing_debug_implementations, reason = "it is a secret")]
pub struct RecoveryKey {
    pub key: String,
}

/// The access that restored masters give once their restore is confirmed.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoredAccess {
    /// Whether a restore awaits its confirmation. Otherwise the list is empty.
    pub is_unconfirmed: bool,
    pub grants: Vec<Grant>,
}

/// One token, permission or node.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RestoredGrant")]
pub struct Grant {
    /// A principal, a group of single sign-on, or a node.
    pub holder: String,
    pub access: String,
    /// The command that revokes it.
    pub revocation: String,
}

/// Where a cluster was restored from.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Recovery {
    pub settings: Settings,
    pub is_rehearsal: bool,
    /// The latest time of the backups that the volumes are restored from.
    #[serde(default)]
    pub at_ms: Option<u64>,
    /// The snapshots of the repositories `cluster` and `volumes`, unless the second could not be read.
    #[serde(default)]
    pub snapshots: Option<[Vec<Listed>; 2]>,
}

/// What a restore needs besides the journal.
#[derive(Clone, Serialize, Deserialize)]
#[expect(missing_debug_implementations, reason = "it holds keys")]
pub struct Keys {
    /// The export of the encryption keys.
    pub keyring: String,
    /// The CA of a managed cluster, as in `node/authority.json`.
    pub authority: Option<serde_json::Value>,
    /// The addresses of a managed cluster's masters.
    #[serde(default)]
    pub masters: Vec<String>,
}

/// Selects the volumes of a service, or of everything in a group.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[schemars(rename = "BackupSelection")]
pub struct Selection {
    /// Without a path, a backup includes the whole cluster.
    pub path: Option<String>,
    /// Instead of a path, the one volume that a restore replaces, by its name in the list of backups.
    pub volume: Option<String>,
    /// A restore uses the newest backups up to this time.
    pub at_ms: Option<u64>,
    /// A restore uses only the backup with this snapshot. It needs no path then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// A group whose volumes of the same names receive the data, instead of those of the group `path`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub into: Option<String>,
    /// Whether a restore uses the backups from just before the deployment that a rollback of the group undoes.
    pub before_release: bool,
    /// Whether a restore leaves the volumes of connected agents as they are.
    pub only_lost: bool,
    /// Whether a restore is only planned.
    pub dry_run: bool,
}

/// A request to move the next volumes away from a host.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "VolumeMove")]
pub struct Move {
    pub host: String,
}

/// What a request has started.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "StartedTransfers")]
pub struct Started {
    /// The time of the request.
    pub at_ms: u64,
    pub transfers: Vec<Transfer>,
    /// The volumes that it leaves as they are, each with the cause.
    pub skipped: Vec<String>,
    /// The id of the operation that carries out a restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// After the dry run of a restore: what it stops, and which data it replaces.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<String>,
    /// A request with this value as its parameter `plan` is rejected if those effects have changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

/// The state of the backups, as far as the client may see it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "BackupOverview")]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent JSON key")]
pub struct Overview {
    pub now_ms: u64,
    pub is_enabled: bool,
    pub is_rehearsal: bool,
    /// Only administrators see it.
    pub repository: Option<String>,
    /// Whether the storage has refused every request with which an agent could destroy a backup.
    pub is_append_only: bool,
    /// Whether the storage is meant to be append-only, and that could not be confirmed.
    pub is_append_only_unknown: bool,
    /// Whether the snapshots of expired backups are left to another program.
    pub is_pruned_externally: bool,
    /// Whether the parameter `stored` has asked for only the backups that the repository has, and it could not be read.
    pub is_storage_unreadable: bool,
    pub interval_ms: u64,
    pub retention_ms: u64,
    /// Each volume and, for administrators, the cluster and the verification of the repository.
    pub subjects: Vec<Subject>,
    /// The backups of volumes, oldest first.
    pub backups: Vec<Backup>,
    pub transfers: Vec<Transfer>,
    /// The latest drill of each volume that has had one, oldest first.
    pub drills: Vec<Drill>,
    /// The services that no restore can start, because an absent host has or may have data that no backup has. Each has its remedy.
    pub unrestorable: Vec<String>,
    /// The writable mounts that no backup includes.
    pub unprotected: Vec<Unprotected>,
    /// Describes the data that has no backup on another disk, with the remedy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exposure: Option<String>,
}

/// A writable mount that backups leave out.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "UnprotectedMount")]
pub struct Unprotected {
    /// The id of its service, or the name of its job in that form.
    pub workload: String,
    /// The path in the container.
    pub path: String,
    pub reason: String,
}

/// Something that backups protect.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "BackupSubject")]
pub struct Subject {
    pub name: String,
    pub host: Option<String>,
    /// The time of its latest backup.
    pub last_ms: Option<u64>,
    /// Whether its services have opted out.
    pub is_excluded: bool,
    /// Whether its latest attempt has failed, or its latest backup is older than two intervals.
    pub is_overdue: bool,
    /// Whether its latest backup is on its own disk, and would be lost with it.
    pub is_on_own_disk: bool,
    pub failed_ms: Option<u64>,
    pub failure: Option<String>,
    /// Set while a backup runs.
    pub progress: Option<String>,
}

/// One instant of volumes.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "VolumeBackup")]
pub struct Backup {
    pub at_ms: u64,
    /// The id of restic's snapshot.
    pub snapshot: String,
    pub bytes: u64,
    pub volumes: Vec<String>,
}

/// The trial extraction of a volume's backup.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "BackupDrill")]
pub struct Drill {
    pub volume: String,
    /// When it began.
    pub at_ms: u64,
    pub backup_ms: u64,
    pub host: String,
    pub failure: Option<String>,
}

/// A move or a restore.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "VolumeTransfer")]
pub struct Transfer {
    pub number: u64,
    /// When it was requested.
    pub at_ms: u64,
    pub volumes: Vec<String>,
    /// The time of the backup that a restore uses.
    pub backup_ms: Option<u64>,
    /// When the copy that it puts back was set aside.
    pub kept_ms: Option<u64>,
    /// The host of the target.
    pub host: Option<String>,
    /// `waiting`, `copying`, `stopping`, `installing`, `done` or `failed`.
    pub phase: String,
    /// The progress, what it waits for, or why it has failed.
    pub detail: Option<String>,
}

impl Transfer {
    /// Returns whether it has not ended.
    pub fn is_active(&self) -> bool {
        !["done", "failed"].contains(&self.phase.as_str())
    }
}
