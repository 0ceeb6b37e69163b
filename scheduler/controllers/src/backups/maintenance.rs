//! Verifies the repositories, expires old backups, and deletes the snapshots whose expiry is committed.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::backups::{Command, DELETION, REPOSITORY, Source};
use scheduler_core::services::spare_snapshots;
use scheduler_core::volumes::units::Part;
use statemachine::Time;

use super::context::{Context, Extension, failure};
use super::orders::{Done, Outcome, Task};
use super::stale_catalog::{self, is_stored};

/// Each verification reads one of this many parts of the content.
const VERIFIED_PARTS: u64 = 7;
/// The maximum number of snapshots that one order deletes.
const DELETED_MAX: usize = 2_000;
/// How long a deletion may keep a backup waiting.
pub(super) const LOCK_MAX_MS: u64 = 300_000;

#[derive(Debug, Default)]
pub(super) struct Maintenance {
    job: Option<Job>,
    timeout: Extension,
    lock_limit: Extension,
}

#[derive(Debug)]
struct Job {
    at: Time,
    repository: Option<Arc<str>>,
    task: Task,
    /// The numbers of the backups that it deletes or verifies.
    numbers: Vec<u64>,
}

impl Maintenance {
    pub(super) fn locks_repository(&self) -> bool {
        self.job.as_ref().is_some_and(|job| matches!(job.task, Task::Delete(_)))
    }

    pub(super) fn advance(&mut self, context: &mut Context<'_, '_>, are_backups_done: bool) {
        let state = context.state;
        self.job.take_if(|job| job.repository != context.repository());
        // A restore takes no lock, and a deletion rewrites the files that it reads.
        if self.locks_repository()
            && state.running().any(|transfer| matches!(transfer.source, Source::Backup { .. }))
        {
            self.job = None;
            context.round.wake_in(0);
        }
        if self.job.is_none() && are_backups_done && state.running().next().is_none() {
            self.job = Job::due(context);
        }
        let is_blocking = self.locks_repository() && !are_backups_done;
        let Some(job) = self.job.take() else { return };
        context.show(REPOSITORY, "running");
        if is_blocking && context.round.has_lasted(DELETION, self.lock_limit.of(LOCK_MAX_MS)) {
            self.lock_limit.double();
            return job.conclude(context, Err("interrupted, because it delayed a backup".into()));
        }
        let bytes = state.catalog.values().map(|backup| backup.bytes).fold(0, u64::saturating_add);
        match context.perform(REPOSITORY, &job.task, bytes, &mut self.timeout) {
            Some(outcome) => job.conclude(context, outcome),
            None => self.job = Some(job),
        }
    }
}

impl Job {
    fn due(context: &Context<'_, '_>) -> Option<Self> {
        let (state, at, repository) = (context.state, context.now, context.repository());
        let mut expired: Vec<_> = state.expired.iter().take(DELETED_MAX).collect();
        if crate::planted("SnapshotDeletedUncommitted") {
            expired.extend(
                expiring(context, at).iter().filter_map(|it| state.catalog.get_key_value(it)),
            );
        }
        // Nothing is deleted unless both repositories are intact.
        let is_intact = !state.failures.contains_key(REPOSITORY);
        let is_unverified = state.is_due(REPOSITORY, (Some(state.verified_at), None), at);
        let has_failed = state.failures.contains_key(DELETION);
        // A deletion that keeps failing must not prevent the verification.
        if !expired.is_empty()
            && is_intact
            && state.is_due(DELETION, (None, None), at)
            && !(has_failed && is_unverified)
        {
            let (numbers, backups) =
                expired.into_iter().map(|(number, backup)| (*number, backup.clone())).unzip();
            return Some(Self { at, repository, task: Task::Delete(backups), numbers });
        }
        // A part that is corrupt is read again until it is repaired.
        let part = state.verified_at.0 / state.policy.as_ref()?.interval_ms;
        let task = Task::Verify { part, parts: VERIFIED_PARTS };
        (is_unverified && state.journal().is_some()).then(|| Self {
            at,
            repository,
            task,
            numbers: state.catalog.keys().copied().collect(),
        })
    }

    fn conclude(self, context: &mut Context<'_, '_>, outcome: Outcome) {
        let Self { at, task, numbers, .. } = self;
        let result = match (task, outcome) {
            (Task::Delete(_), Ok(_)) => Command::RecordDeletion { numbers },
            (Task::Delete(_), Err(cause)) => failure(
                context.now,
                vec![DELETION.into()],
                &format!("cannot delete expired backups: {cause}"),
            ),
            (_, Ok(Done::Verified(stored))) => verdict(context, at, &numbers, &stored),
            (_, Ok(_)) => failure(at, vec![REPOSITORY.into()], "the snapshots were not listed"),
            (_, Err(cause)) => failure(at, vec![REPOSITORY.into()], &cause),
        };
        context.record([result]);
    }
}

/// Fails a verification if a backup that is to stay has no snapshot. Nothing expires then, since an older backup may be
/// the only one left.
fn verdict(
    context: &Context<'_, '_>,
    at: Time,
    listed: &[u64],
    stored: &BTreeSet<String>,
) -> Command {
    let (mut expired, deleted) = (expiring(context, at), stale_catalog::deleted(context, stored));
    expired.retain(|number| !deleted.contains(number));
    expired.extend(deleted);
    let expired = spare_snapshots(context.round.state, at, &expired);
    let missing: Vec<&str> = listed
        .iter()
        .filter_map(|number| Some((number, &*context.state.catalog.get(number)?.snapshot)))
        .filter(|(number, id)| !is_stored(stored, id) && !expired.contains(number))
        .map(|(_, id)| id)
        .collect();
    let Some(newest) = missing.last() else { return Command::RecordVerification { at, expired } };
    let cause = format!(
        "the repository lacks {} listed snapshot(s), such as {newest:.8}; \
         put them back, or run `mesolith backup enable` with a new repository",
        missing.len()
    );
    failure(at, vec![REPOSITORY.into()], &cause)
}

/// Lists the backups that are beyond the policy at a time.
fn expiring(context: &Context<'_, '_>, at: Time) -> Vec<u64> {
    let state = context.state;
    // A lower level cannot record that a snapshot awaits its deletion.
    if state.running().next().is_some() || !context.round.view.has_level_7() {
        return Vec::new();
    }
    let parts: Vec<&Part> = context.reports.units.iter().flat_map(|unit| &unit.parts).collect();
    let mut existing = context.round.state.platform.images.blobs();
    existing.extend(parts.iter().flat_map(|part| part.volumes()).map(|it| it.key().into_owned()));
    // A volume whose host is lost needs its backup most.
    let lost: BTreeSet<&[u8]> =
        parts.iter().filter(|part| part.agent.is_none()).map(|part| &*part.labels).collect();
    let saved = state.catalog.values().flat_map(|backup| backup.volumes());
    existing.extend(saved.filter(|it| lost.contains(it.labels())).map(|it| it.key().into_owned()));
    state.expired(at, |key| existing.contains(key))
}
