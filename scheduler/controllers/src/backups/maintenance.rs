//! Verifies the repositories, expires old backups, and deletes the snapshots whose expiry is committed.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::backups::{Command, DELETION, Deletion, Policy, REPOSITORY, Source};
use scheduler_core::volumes::units::Part;
use statemachine::Time;

use super::comparisons;
use super::context::{Context, Extension, HOUR_MS, failure};
use super::orders::{Done, Outcome, Task};

/// The verifications of this period read all content together, each a part of at most a seventh.
const VERIFIED_WITHIN_MS: u64 = 7 * 24 * HOUR_MS;
/// The numbers of parts. restic allows no more.
const PARTS: (u64, u64) = (7, 256);
/// This many expired backups are deleted without waiting for the next verification. Each deletion locks the repository.
const PENDING_MAX: usize = 500;
/// The maximum number of snapshots that one order deletes.
const DELETED_MAX: usize = 2_000;
/// How long a deletion may keep a backup waiting.
pub(super) const LOCK_MAX_MS: u64 = 300_000;

#[derive(Debug, Default)]
pub(super) struct Maintenance {
    job: Option<Job>,
    /// The time of the verification that preceded this leader's last deletion.
    deleted_after: Option<Time>,
    /// The job whose first step the previous round has committed.
    prepared: Option<Job>,
    timeout: Extension,
    lock_limit: Extension,
}

#[derive(Debug)]
struct Job {
    at: Time,
    repository: Option<Arc<str>>,
    task: Task,
    /// The latest number in the catalog at its start.
    through: u64,
    /// The numbers of the backups that it deletes.
    numbers: Vec<u64>,
}

impl Maintenance {
    pub(super) fn locks_repository(&self) -> bool {
        self.job.as_ref().is_some_and(|job| matches!(job.task, Task::Delete(_)))
    }

    pub(super) fn advance(&mut self, context: &mut Context<'_, '_>, are_backups_done: bool) {
        let state = context.state;
        let is_void =
            |job: &mut Job| job.repository != context.repository() || context.refusal.is_some();
        self.job.take_if(is_void);
        self.prepared.take_if(is_void);
        // A restore takes no lock, and a deletion rewrites the files that it reads.
        if self.locks_repository()
            && state.running().any(|transfer| matches!(transfer.source, Source::Backup { .. }))
        {
            self.job = None;
            context.round.wake_in(0);
        }
        let prepared = self.prepared.take();
        if let Some(Job { at, task: Task::Verify { .. }, .. }) = prepared {
            // The catalog now lacks the missing backups, so none of them makes an older one expire.
            let expired = expiring(context, at);
            return context.record([Command::RecordVerification { at, expired }]);
        }
        if self.job.is_none()
            && are_backups_done
            && state.running().next().is_none()
            && context.refusal.is_none()
        {
            self.job = self.due(context, prepared.is_some());
        }
        let is_blocking = self.locks_repository() && !are_backups_done;
        let Some(job) = self.job.take() else { return };
        context.show(REPOSITORY, "running");
        if is_blocking && context.round.has_lasted(DELETION, self.lock_limit.of(LOCK_MAX_MS)) {
            self.lock_limit.double();
            return self.conclude(
                context,
                job,
                Err("interrupted, because it delayed a backup".into()),
            );
        }
        let bytes = state.catalog.values().map(|backup| backup.bytes).fold(0, u64::saturating_add);
        match context.perform(REPOSITORY, &job.task, bytes, &mut self.timeout) {
            Some(outcome) => self.conclude(context, job, outcome),
            None => self.job = Some(job),
        }
    }

    /// Returns the next job. A deletion starts only in the round after the repository has shown that it `is_owned`.
    fn due(&self, context: &mut Context<'_, '_>, is_owned: bool) -> Option<Job> {
        let (state, at, repository) = (context.state, context.now, context.repository());
        let policy = state.policy.as_ref()?;
        let job =
            |task, numbers| Job { at, repository, task, through: state.latest_number(), numbers };
        let mut expired: Vec<_> = state.expired.iter().take(DELETED_MAX).collect();
        if crate::planted("SnapshotDeletedUncommitted") {
            expired.extend(
                expiring(context, at).iter().filter_map(|it| state.catalog.get_key_value(it)),
            );
        }
        // Nothing is deleted unless both repositories are intact.
        let is_intact = !state.failures.contains_key(REPOSITORY);
        let is_unverified = state.is_unverified(at);
        let has_failed = state.failures.contains_key(DELETION);
        // A deletion that keeps failing must not prevent the verification.
        if !expired.is_empty()
            && is_intact
            && (self.deleted_after != Some(state.verified_at)
                || expired.len() >= PENDING_MAX
                || crate::planted("SnapshotDeletedUncommitted"))
            && state.is_due(DELETION, (None, None), at)
            && !(has_failed && is_unverified)
        {
            let (numbers, backups) =
                expired.into_iter().map(|(number, backup)| (*number, backup.clone())).unzip();
            if policy.storage.deletion == Deletion::External {
                context.record([Command::RecordDeletion { numbers }]);
                return None;
            }
            return Some(job(if is_owned { Task::Delete(backups) } else { Task::Open }, numbers));
        }
        (is_unverified && state.journal().is_some())
            .then(|| job(verification(policy, state.verified_at), Vec::new()))
    }

    fn conclude(&mut self, context: &mut Context<'_, '_>, job: Job, outcome: Outcome) {
        let failed = |cause: &str| failure(job.at, vec![REPOSITORY.into()], cause);
        match (&job.task, outcome) {
            (Task::Verify { .. }, Ok(Done::Listed(listing))) => {
                comparisons::record(context, &listing, job.through);
                self.prepared = Some(job);
            }
            (Task::Verify { .. }, Ok(_)) => {
                context.record([failed("the snapshots were not listed")]);
            }
            (Task::Verify { .. }, Err(cause)) => context.record([failed(&cause)]),
            (_, Err(cause)) => {
                let cause = format!("cannot delete expired backups: {cause}");
                context.record([failure(context.now, vec![DELETION.into()], &cause)]);
            }
            (_, Ok(Done::Opened { owner })) => {
                context.record([Command::RecordOwner { owner }]);
                self.prepared = Some(job);
            }
            (_, Ok(_)) => {
                self.deleted_after = Some(context.state.verified_at);
                context.record([Command::RecordDeletion { numbers: job.numbers }]);
            }
        }
    }
}

/// Returns the verification that follows the one at a time. A part that is corrupt is read again until it is repaired.
fn verification(policy: &Policy, previous: Time) -> Task {
    let interval_ms = policy.verification_interval_ms();
    let parts = (VERIFIED_WITHIN_MS / interval_ms).clamp(PARTS.0, PARTS.1);
    Task::Verify { part: previous.0 / interval_ms, parts }
}

/// Lists the backups that are beyond the policy at a time.
pub(super) fn expiring(context: &Context<'_, '_>, at: Time) -> Vec<u64> {
    let state = context.state;
    if state.running().next().is_some() {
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
