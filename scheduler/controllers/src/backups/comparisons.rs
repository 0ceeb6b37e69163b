//! Keeps the catalog in step with the repository between verifications, which are rare and wait for all other work.

use std::sync::Arc;

use platform_state::backups::{Command, Comparison, Listing, Phase, REPOSITORY, Source};
use scheduler_core::volumes::restore::lost_after;
use statemachine::Time;

use super::context::{Context, Extension};
use super::description::without_unknown_releases;
use super::maintenance::expiring;
use super::orders::{Done, Task};

const SUBJECT: &str = "/catalog";
/// The pause between the attempts of restored masters, and how long their first one delays backups.
const RETRY_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Comparisons {
    /// The repository that is being listed, and the latest number in the catalog at the start.
    running: Option<(Option<Arc<str>>, u64)>,
    /// When this leader last began one.
    began_at: Option<Time>,
    has_ended: bool,
    has_succeeded: bool,
    /// Whether the previous round has committed a result.
    is_fresh: bool,
    /// The last failed restore that has caused one.
    failed_restore: Option<u64>,
    timeout: Extension,
}

impl Comparisons {
    /// Returns whether backups must wait, because a new one would hide those that the former masters took after they had saved
    /// their journal.
    pub(super) fn advance(&mut self, context: &mut Context<'_, '_>, may_start: bool) -> bool {
        if std::mem::take(&mut self.is_fresh) {
            thin_out(context);
        }
        self.running.take_if(|(repository, _)| *repository != context.repository());
        if self.running.is_none() && may_start && self.is_due(context) {
            self.running = Some((context.repository(), context.state.latest_number()));
            (self.began_at, self.failed_restore) = (Some(context.now), failed_restore(context));
        }
        let Some(through) = self.running.as_ref().map(|it| it.1) else { return false };
        let is_awaited = !self.has_ended && unverified_restore(context).is_some();
        if let Some(outcome) = context.perform(SUBJECT, &Task::List, 0, &mut self.timeout) {
            (self.running, self.has_ended) = (None, true);
            if let Ok(Done::Listed(listing)) = outcome {
                record(context, &listing, through);
                (self.has_succeeded, self.is_fresh) = (true, true);
            }
        }
        is_awaited && !context.round.has_lasted(SUBJECT, RETRY_MS)
    }

    fn is_due(&self, context: &mut Context<'_, '_>) -> bool {
        let state = context.state;
        let Some(policy) = &state.policy else {
            return false;
        };
        if !self.has_succeeded && unverified_restore(context).is_some() {
            return self.began_at.is_none_or(|at| context.round.is_due(at.after_ms(RETRY_MS)));
        }
        // A verification and the choice of a repository include a comparison.
        let last = self.began_at.unwrap_or_default().max(state.verified_at).max(state.epoch());
        let interval_ms = policy.comparison_interval_ms();
        let is_periodic = !policy.is_paused && interval_ms < policy.verification_interval_ms();
        failed_restore(context) > self.failed_restore
            || state.requests.get("").is_some_and(|at| *at > last)
            || is_periodic && context.round.is_due(last.after_ms(interval_ms))
    }
}

/// Returns the number of the latest restore that has failed. Its snapshot may be gone.
fn failed_restore(context: &Context<'_, '_>) -> Option<u64> {
    let mut transfers = context.state.transfers.iter().rev();
    let failed = transfers.find(|(_, it)| {
        matches!((&it.source, &it.phase), (Source::Backup { .. }, Phase::Failed(_)))
    });
    failed.map(|(number, _)| *number)
}

/// Returns when the masters were restored, unless a verification has succeeded since.
fn unverified_restore(context: &Context<'_, '_>) -> Option<Time> {
    lost_after(context.round.state, context.state.verified_at)
}

/// Commits what a listing shows about the repository's owner, and about the backups up to the number `through`.
pub(super) fn record(context: &mut Context<'_, '_>, listing: &Listing, through: u64) {
    let restored_at = unverified_restore(context);
    let comparison = Comparison {
        listing: Arc::new(without_unknown_releases(context.round.state, listing.clone())),
        through,
        adopts_before: restored_at.unwrap_or_default(),
        restored_at,
    };
    context.record([
        Command::RecordOwner { owner: listing.owner },
        Command::CompareCatalog { comparison },
    ]);
}

/// Expires the scheduled backups that need not wait for the next verification.
fn thin_out(context: &mut Context<'_, '_>) {
    let state = context.state;
    if context.refusal.is_none()
        && state.is_due(SUBJECT, (None, None), context.now)
        && !state.failures.contains_key(REPOSITORY)
    {
        let mut numbers = expiring(context, context.now);
        numbers
            .retain(|number| state.catalog.get(number).is_some_and(|it| it.details.is_scheduled));
        context.record([Command::ExpireBackups { numbers }]);
    }
}
