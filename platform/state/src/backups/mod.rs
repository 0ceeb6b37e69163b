//! The policy and the catalog of backups, and the transfers that move or restore volumes.
//!
//! Agents and restic copy the data. This state records what exists, and which agent may use it.

mod comparison;
mod decide;
mod event;
mod ownership;
mod retention;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::resources::Resource;
use statemachine::{AgentId, Time};

pub use self::comparison::{Comparison, Differences, Listing, Missing, Stored};
pub use self::decide::Command;
pub(crate) use self::decide::decide;
pub use self::event::Event;
use crate::Sealed;
use crate::namespaces::prefix_of;

/// The context in which the repository's secrets are sealed.
pub const SECRETS_CONTEXT: &str = "backups/secrets";
/// The subjects of [`State::failures`] other than volumes.
pub const CLUSTER: &str = "/cluster";
pub const REPOSITORY: &str = "/repository";
pub const DELETION: &str = "/deletion";
/// How many backups of its volumes a team may request in a day, beyond which they would crowd the catalog.
const DAILY_BACKUPS_MAX: usize = 500;
/// The delay before a failed backup is tried again, unless one is requested.
const RETRY_MS: u64 = 600_000;

/// Backups and transfers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub policy: Option<Arc<Policy>>,
    /// The backups in the policy's repository, by number, so the oldest first.
    pub catalog: OrdMap<u64, Arc<Backup>>,
    /// The backups that have left the catalog, until their snapshots are deleted.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub expired: OrdMap<u64, Arc<Backup>>,
    /// The backups whose snapshots the repository lacks.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub missing: OrdMap<u64, Missing>,
    /// The times at which this cluster claimed a repository, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    epochs: Vec<Time>,
    /// The epoch of another copy of this cluster, which has claimed the repository since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub displaced_by: Option<Time>,
    /// The time of the latest request for each path. The empty path stands for everything.
    pub requests: OrdMap<Arc<str>, Time>,
    /// The latest failure since a success, by the [key](Volume::key) of a volume, [`CLUSTER`], [`REPOSITORY`] or [`DELETION`].
    pub failures: OrdMap<Arc<str>, Failure>,
    pub verified_at: Time,
    /// The active transfers and the latest ended ones, by number.
    pub transfers: OrdMap<u64, Arc<Transfer>>,
    /// The number of the latest backup or transfer.
    latest: u64,
}

/// Where backups go, how often, and for how long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub repository: Arc<str>,
    /// The recovery key, and the credentials of the storage.
    pub secrets: Sealed,
    pub interval_ms: u64,
    pub retention_ms: u64,
    /// Whether no further backups are taken. Those that exist can be restored.
    pub is_paused: bool,
    /// Whether this cluster is a trial restore of another, whose repository it only reads.
    pub is_rehearsal: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub storage: Storage,
}

/// What is known about the repository's storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Storage {
    /// The version of restic's format, or 0 if it is unknown.
    pub format: u32,
    pub deletion: Deletion,
    /// Whether it has refused every request with which an agent could destroy a backup. The journal has it from feature level 8 on.
    #[serde(skip_serializing_if = "is_default")]
    pub is_append_only: bool,
}

/// What deletes the snapshots of expired backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deletion {
    /// The leader, with the credentials that agents have too.
    #[default]
    Shared,
    /// The leader, with credentials of its own. The storage denies deletions to agents.
    Separate,
    /// Another program, if any. The storage denies deletions to the whole cluster.
    External,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// One snapshot of restic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// It has every write before this time.
    pub at: Time,
    pub snapshot: Arc<str>,
    pub bytes: u64,
    pub content: Content,
    #[serde(default, skip_serializing_if = "is_default")]
    pub details: Details,
}

/// The optional facts about a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// Whether it has volumes, and no request has caused it.
    #[serde(skip_serializing_if = "is_default")]
    pub is_scheduled: bool,
    /// The disk space that its volumes occupied. A snapshot without it does not describe itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allocated_bytes: Option<u64>,
    /// The current release of its volumes' project.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<u64>,
    /// The first id of its snapshot, if that is a copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub original: Option<Arc<str>>,
    /// Whether the repository was on a disk that also has its data. The journal has it from feature level 8 on.
    #[serde(skip_serializing_if = "is_default")]
    pub is_on_own_disk: bool,
}

/// What a backup has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// One instant of volumes, each in a directory that is named after its id.
    Volumes(Vec<Volume>),
    Journal,
    /// The encryption keys and the CA.
    Keys,
    /// A layer or config of a pushed image.
    Blob(Arc<str>),
}

/// A volume with what identifies it to people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub resource: Resource,
    /// The id of its service or group. Empty for a volume of another framework.
    pub owner: Arc<str>,
    pub name: Arc<str>,
    pub index: Option<u32>,
    /// The services that mount it.
    pub users: Vec<Arc<str>>,
    /// The host of another framework's volume, whose id is unique only within its role and agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<Arc<str>>,
}

/// Why something has no new backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// When the attempt began.
    pub at: Time,
    pub cause: Arc<str>,
}

/// The move or the restore of volumes that are used together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    pub at: Time,
    pub source: Source,
    /// Each as the target is to have it, with its id at the source.
    pub volumes: Vec<(Volume, Arc<str>)>,
    pub phase: Phase,
}

/// Where a transfer takes its data from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    Agent(AgentId),
    Backup {
        snapshot: Arc<str>,
        at: Time,
        bytes: u64,
    },
    /// Copies that the target has kept since this time. A volume's id at the source is that of its copy.
    Kept {
        at: Time,
    },
}

/// The progress of a transfer, with its target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// No agent is chosen yet.
    Waiting,
    /// The target copies the data, while the users keep running.
    Copying(AgentId),
    /// The users are stopped, and the target copies the rest.
    Stopping(AgentId),
    /// The target owns the volumes, and puts the data in place. The users stay stopped.
    Installing(AgentId),
    Done(AgentId),
    /// The volumes have their previous owner and content, or none after a restore that was installing.
    Failed(Arc<str>),
}

impl Phase {
    pub fn is_active(&self) -> bool {
        !matches!(self, Self::Done(_) | Self::Failed(_))
    }

    /// Returns whether no task may use the volumes.
    pub fn is_holding(&self) -> bool {
        matches!(self, Self::Stopping(_) | Self::Installing(_))
    }

    pub fn target(&self) -> Option<AgentId> {
        match self {
            Self::Copying(it) | Self::Stopping(it) | Self::Installing(it) | Self::Done(it) => {
                Some(*it)
            }
            Self::Waiting | Self::Failed(_) => None,
        }
    }

    pub fn name(&self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Copying(_) => "copying",
            Self::Stopping(_) => "stopping",
            Self::Installing(_) => "installing",
            Self::Done(_) => "done",
            Self::Failed(_) => "failed",
        }
    }
}

impl Volume {
    /// Returns its persistence id.
    pub fn id(&self) -> &str {
        self.resource.volume_id().map_or("", |(_, id)| id)
    }

    /// Returns what distinguishes it from all other volumes of the cluster.
    pub fn key(&self) -> Cow<'_, str> {
        if self.owner.is_empty() { self.describe().into() } else { self.id().into() }
    }

    /// Returns the encoded labels of its reservation.
    pub fn labels(&self) -> &[u8] {
        self.resource.dynamic_reservation().map_or(&[], |it| &it.labels)
    }

    /// Names it as `OWNER/NAME`, with the index of an instance, or a framework's as `ROLE:ID@HOST`.
    pub fn describe(&self) -> String {
        let index = self.index.map_or_default(|it| format!("#{it}"));
        let host = self.host.as_ref().map_or_default(|it| format!("@{it}"));
        match (&*self.owner, self.resource.role()) {
            ("", Some(role)) => format!("{role}:{}{host}", self.name),
            (owner, _) => format!("{}/{}{index}", owner.trim_end_matches('/'), self.name),
        }
    }

    /// Returns whether `path` names its owner, one of its users, or a group above them.
    pub fn is_under(&self, path: &str) -> bool {
        is_any_under(self.users.iter().chain([&self.path()]), path)
    }

    /// Returns the path that decides who may access it: its owner, or the namespace of its framework.
    pub fn path(&self) -> Arc<str> {
        path_of(&self.owner, Some(&self.resource))
    }
}

/// Returns the [path](Volume::path) of a volume with this owner.
pub fn path_of(owner: &Arc<str>, volume: Option<&Resource>) -> Arc<str> {
    let tenant =
        volume.filter(|_| owner.is_empty()).and_then(statemachine::framework::Tenant::of_resource);
    tenant.map_or_else(|| owner.clone(), |tenant| format!("/{}", tenant.namespace).into())
}

/// Returns whether `path` is one of some ids, or a group above one.
pub fn is_any_under<'a>(mut ids: impl Iterator<Item = &'a Arc<str>>, path: &str) -> bool {
    ids.any(|id| id.strip_prefix(path).is_some_and(|it| it.is_empty() || it.starts_with('/')))
}

impl Transfer {
    /// Names the directory in which the data of the transfer with this number waits for its installation.
    pub fn arrival(&self, number: u64) -> String {
        format!("{number}-{}", self.at.0)
    }

    /// Returns whether it has a volume of the reservation with these labels.
    pub fn includes(&self, labels: &[u8]) -> bool {
        self.volumes.iter().any(|(it, _)| it.labels() == labels)
    }

    /// Returns whether it moves or restores this volume.
    pub fn has(&self, volume: &Volume) -> bool {
        self.volumes.iter().any(|(it, _)| it.key() == volume.key())
    }

    /// Returns whether it puts a volume with this role and id on an agent.
    pub fn writes(&self, agent: AgentId, volume: &Volume) -> bool {
        self.phase.target() == Some(agent)
            && self
                .volumes
                .iter()
                .any(|(it, _)| it.resource.volume_id() == volume.resource.volume_id())
    }
}

impl Backup {
    pub fn volumes(&self) -> &[Volume] {
        match &self.content {
            Content::Volumes(volumes) => volumes,
            _ => &[],
        }
    }
}

impl State {
    /// Returns whether backups were ever enabled, or a volume was moved.
    pub fn is_used(&self) -> bool {
        self.policy.is_some() || !self.transfers.is_empty()
    }

    /// Returns the time of the latest backup of each volume, by its key.
    pub fn latest_times(&self) -> BTreeMap<Cow<'_, str>, Time> {
        let all = self.catalog.values();
        all.flat_map(|backup| backup.volumes().iter().map(|it| (it.key(), backup.at))).collect()
    }

    /// Returns a test of whether a volume's latest backup is on its own disk. Until it has one, that of the journal decides.
    pub fn disk_sharing(&self) -> impl Fn(&Volume) -> bool {
        let all = self.catalog.values().flat_map(|backup| {
            backup.volumes().iter().map(|it| (it.key(), backup.details.is_on_own_disk))
        });
        let latest: BTreeMap<Cow<'_, str>, bool> = all.collect();
        let of_journal = self.journal().is_some_and(|journal| journal.details.is_on_own_disk);
        move |volume: &Volume| latest.get(&*volume.key()).copied().unwrap_or(of_journal)
    }

    /// Rejects a member's request for a backup of a path, if its namespace has requested too many within a day.
    pub fn check_allowance(&self, path: &str, now: Time) -> Result<(), String> {
        let is_own = |volume: &Volume| prefix_of(&volume.owner) == prefix_of(path);
        let requested = self.catalog.values().filter(|backup| !backup.details.is_scheduled);
        let recent = requested.filter(|backup| now.since_ms(backup.at) < retention::DAY_MS);
        match recent.filter(|backup| backup.volumes().iter().any(is_own)).count() {
            count @ DAILY_BACKUPS_MAX.. => Err(format!(
                "the namespace has requested {count} backups within a day, which is the limit"
            )),
            _ => Ok(()),
        }
    }

    /// Returns the backups of blobs, by the blobs' names.
    pub fn blobs(&self) -> BTreeMap<&str, &Arc<Backup>> {
        let blobs = self.catalog.values().filter_map(|backup| match &backup.content {
            Content::Blob(name) => Some((&**name, backup)),
            _ => None,
        });
        blobs.collect()
    }

    /// Returns whether an active restore reads a backup.
    fn is_read(&self, backup: &Backup) -> bool {
        self.active().any(|(_, it)| matches!(&it.source, Source::Backup { snapshot, .. } if *snapshot == backup.snapshot))
    }

    /// Iterates over the transfers that have not ended.
    pub fn active(&self) -> impl Iterator<Item = (u64, &Arc<Transfer>)> {
        self.transfers
            .iter()
            .filter(|(_, it)| it.phase.is_active())
            .map(|(number, it)| (*number, it))
    }

    /// Returns whether a transfer keeps all tasks from the volumes of a reservation.
    pub fn holds(&self, labels: &[u8]) -> bool {
        self.transfers.values().any(|it| it.phase.is_holding() && it.includes(labels))
    }

    /// Returns whether this cluster is a trial restore, which must not act on the world outside by itself.
    pub fn is_rehearsal(&self) -> bool {
        self.policy.as_ref().is_some_and(|it| it.is_rehearsal)
    }

    /// Returns whether a transfer may have changed the owner of a reservation since a time.
    pub fn may_have_transferred(&self, labels: &[u8], since: Time) -> bool {
        let is_pruned = self.transfers.len() > event::ENDED_MAX
            && self.transfers.values().all(|it| it.at >= since);
        let mut own = self.transfers.values().filter(|it| it.includes(labels));
        is_pruned || own.any(|it| it.at >= since || matches!(it.phase, Phase::Installing(_)))
    }

    /// Iterates over the active transfers that have a target. The others can wait without limit.
    pub fn running(&self) -> impl Iterator<Item = &Arc<Transfer>> {
        self.active().map(|it| it.1).filter(|it| it.phase != Phase::Waiting)
    }

    /// Returns the latest backup of the journal.
    pub fn journal(&self) -> Option<&Arc<Backup>> {
        self.catalog.values().rev().find(|it| it.content == Content::Journal)
    }

    /// Returns whether `subject` needs a backup, given its last one and the latest request for it. Intervals count from the epoch.
    pub fn is_due(
        &self,
        subject: &str,
        (last, requested): (Option<Time>, Option<Time>),
        now: Time,
    ) -> bool {
        let Some(policy) = self.policy.as_ref().filter(|it| !it.is_paused && !it.is_rehearsal)
        else {
            return false;
        };
        let failed = self.failures.get(subject).map(|it| it.at);
        let is_scheduled =
            last.is_none_or(|it| it.0 / policy.interval_ms < now.0 / policy.interval_ms);
        requested > last.max(failed)
            || failed
                .map_or(is_scheduled, |it| now.since_ms(it) >= RETRY_MS.min(policy.interval_ms))
    }

    /// Returns the first time after `now` at which [`Self::is_due`] can change without an event.
    pub fn next_due(&self, now: Time) -> Option<Time> {
        let interval_ms =
            self.policy.as_ref().filter(|it| !it.is_paused && !it.is_rehearsal)?.interval_ms;
        let retries =
            self.failures.values().map(|failure| failure.at.after_ms(RETRY_MS.min(interval_ms)));
        retries
            .filter(|at| *at > now)
            .chain([now.after_ms(interval_ms - now.0 % interval_ms)])
            .min()
    }

    pub(crate) fn visit_sealed(&mut self, visit: &mut dyn FnMut(&mut Sealed)) {
        if let Some(policy) = &mut self.policy {
            visit(&mut Arc::make_mut(policy).secrets);
        }
    }
}
