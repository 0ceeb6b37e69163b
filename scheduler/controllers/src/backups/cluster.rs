//! Backs up the pushed images, the keys and the journal from the leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::backups::{Backup, CLUSTER, Command, Content, Phase, State};
use scheduler_core::volumes::restorable::awaiting_journal;
use statemachine::Time;

use super::context::{Context, Extension, failure, success};
use super::orders::{Done, Outcome, Task};

/// How long the cluster's backup waits for those of volumes, unless it [is urgent](is_urgent).
const DELAY_MAX_MS: u64 = 600_000;
/// How long an urgent backup waits for an installation. One that is stuck must not delay the backups of other teams.
const INSTALLATION_MAX_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(super) struct ClusterBackup {
    attempt: Option<Attempt>,
    is_due: bool,
    /// The last number in the catalog when this leader last began an attempt.
    covered: Option<u64>,
    extension: Extension,
}

#[derive(Debug)]
struct Attempt {
    at: Time,
    repository: Option<Arc<str>>,
    task: Task,
    /// The blobs that it has yet to store.
    blobs: Vec<String>,
    /// An image that no host can supply does not hold back the journal.
    blob_failure: Option<String>,
}

impl ClusterBackup {
    pub(super) fn is_idle(&self) -> bool {
        !self.is_due
    }

    /// Returns the time of the attempt that is storing the journal. Its catalog lacks what is recorded meanwhile.
    pub(super) fn journal_at(&self) -> Option<Time> {
        self.attempt.as_ref().filter(|it| it.task == Task::StoreJournal).map(|it| it.at)
    }

    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_, '_>,
        may_start: bool,
        are_volumes_done: bool,
    ) {
        let state = context.state;
        self.attempt.take_if(|attempt| attempt.repository != context.repository());
        let awaiting = if self.attempt.is_none() { awaiting_journal(state) } else { Vec::new() };
        self.is_due = self.attempt.is_some() || self.needs_attempt(context, &awaiting);
        if self.is_due && self.attempt.is_none() && may_start {
            // Restored masters could not tell whether an installation has completed.
            let is_installing = state.running().any(|transfer| {
                matches!(transfer.phase, Phase::Installing(target) if context.connected(target).is_some())
            });
            let is_urgent = is_urgent(state, &awaiting);
            let is_stuck = is_installing
                && is_urgent
                && context.round.has_lasted("installation", INSTALLATION_MAX_MS);
            let is_ready = (are_volumes_done || is_urgent) && !is_installing || is_stuck;
            if is_ready || context.round.has_lasted(CLUSTER, DELAY_MAX_MS) {
                self.covered = state.catalog.get_max().map(|newest| newest.0);
                self.attempt = Some(Attempt::new(context));
            }
        }
        let Some(attempt) = self.attempt.take() else { return };
        context.show_backup(CLUSTER, "running");
        let bytes = state.journal().map_or(0, |journal| journal.bytes);
        let outcome = match context.refusal.clone() {
            Some(cause) => Some(Err(cause)),
            None => context.perform(CLUSTER, &attempt.task, bytes, &mut self.extension),
        };
        self.attempt = match outcome {
            Some(outcome) => attempt.conclude(context, outcome),
            None => Some(attempt),
        };
    }

    fn needs_attempt(&self, context: &Context<'_, '_>, awaiting: &[&Backup]) -> bool {
        let state = context.state;
        let journal = state.catalog.iter().rev().find(|(_, it)| it.content == Content::Journal);
        let (last, covered) = (journal.map(|it| it.1.at), self.covered.or(journal.map(|it| *it.0)));
        let newest = newest_unmatched(state, journal.map(|(number, it)| (*number, it.at)));
        let outdated = newest
            .filter(|(number, backup)| Some(*number) > covered || Some(backup.at) > last)
            .map(|(_, backup)| backup.at.max(last.unwrap_or_default()).after_ms(1));
        // A restore must not bring back a CA whose key a removed master has.
        let rotated =
            context.round.state.platform.nodes.installed_at().filter(|at| *at <= context.now);
        // Other copies of the cluster learn of a claim from the snapshots that follow it.
        let claimed = Some(state.epoch()).filter(|at| (Time(1)..=context.now).contains(at));
        let awaited = awaiting.iter().map(|backup| backup.at).filter(|at| *at <= context.now).max();
        let requested = state.requests.get("").copied().max(outdated).max(rotated).max(claimed);
        state.is_due(CLUSTER, (last, requested.max(awaited)), context.now)
    }
}

/// Returns whether a finished backup counts as saved only after the journal's, which then waits for no other volume.
/// A backup of the whole cluster still saves the journal last, unless a client has also requested that backup by its path.
fn is_urgent(state: &State, awaiting: &[&Backup]) -> bool {
    let saved_at = state.journal().map(|journal| journal.at);
    let saves_everything = saved_at.is_none() || state.requests.get("").copied() > saved_at;
    let is_requested = |backup: &Backup| {
        state.requests.iter().any(|(path, at)| {
            !path.is_empty()
                && *at <= backup.at
                && Some(*at) > saved_at
                && backup.volumes().iter().any(|volume| volume.is_under(path))
        })
    };
    awaiting.iter().any(|backup| !saves_everything || is_requested(backup))
}

/// Returns the newest backup of volumes that a restore from the journal's backup with this number and time could not use.
/// It finds a scheduled one by its description, if it knows the volumes and their release. The journal follows those hourly.
fn newest_unmatched(state: &State, journal: Option<(u64, Time)>) -> Option<(u64, &Backup)> {
    let (last, saved_at) = journal.unwrap_or_default();
    let interval_ms = state.policy.as_ref()?.comparison_interval_ms();
    let earlier = state.catalog.range(..last).map(|(_, backup)| backup);
    let releases: BTreeMap<_, _> = earlier
        .flat_map(|backup| backup.volumes().iter().map(|it| (it.key(), backup.details.release)))
        .collect();
    let is_matched = |backup: &Backup| {
        backup.details.is_scheduled
            && backup.details.allocated_bytes.is_some()
            && backup.at.since_ms(saved_at) < interval_ms
            && backup
                .volumes()
                .iter()
                .all(|it| releases.get(&*it.key()) == Some(&backup.details.release))
    };
    let mut all = state.catalog.iter().rev().map(|(number, backup)| (*number, &**backup));
    all.find(|(_, backup)| !backup.volumes().is_empty() && !is_matched(backup))
}

impl Attempt {
    fn new(context: &Context<'_, '_>) -> Self {
        let (saved, wanted) = (context.state.blobs(), context.round.state.platform.images.blobs());
        Self {
            at: context.now,
            repository: context.repository(),
            task: Task::Open,
            blobs: wanted.into_iter().filter(|blob| !saved.contains_key(blob.as_str())).collect(),
            blob_failure: None,
        }
    }

    /// Records the outcome of the current task. Returns the attempt with its next task, if it has one.
    fn conclude(mut self, context: &mut Context<'_, '_>, outcome: Outcome) -> Option<Self> {
        let at = self.at;
        let failed = |cause: &str| failure(at, vec![CLUSTER.into()], cause);
        match (&self.task, outcome) {
            (Task::StoreBlob(blob), Ok(Done::Blob(snapshot))) => {
                context.record([success(at, snapshot, Content::Blob(blob.as_str().into()))]);
            }
            (_, Ok(Done::Opened { owner })) => context.record([Command::RecordOwner { owner }]),
            (Task::StoreBlob(_), Err(cause)) => {
                self.blob_failure.get_or_insert(cause);
            }
            (_, Ok(Done::Journal { keys, journal })) => {
                // Only what is in the catalog expires, so the journal is recorded beside a failure too.
                let stored =
                    [success(at, keys, Content::Keys), success(at, journal, Content::Journal)];
                context.record(self.blob_failure.as_deref().map(failed).into_iter().chain(stored));
                return None;
            }
            (_, Err(cause)) => {
                context.record([failed(&cause)]);
                return None;
            }
            (_, Ok(_)) => {}
        }
        self.task = self.blobs.pop().map_or(Task::StoreJournal, Task::StoreBlob);
        Some(self)
    }
}
