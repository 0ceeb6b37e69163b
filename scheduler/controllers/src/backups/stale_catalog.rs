//! Removes the backups from a restored catalog that the former masters expired after they had saved their journal.

use std::collections::BTreeSet;

use platform_state::backups::Command;
use statemachine::Time;

use super::context::{Context, Extension};
use super::orders::{Done, Task};

const SUBJECT: &str = "/catalog";
const RETRY_MS: u64 = 60_000;

/// Compares the catalog with the repository once, because a verification waits for all restores, and a rehearsal has none.
#[derive(Debug, Default)]
pub(super) struct StaleCatalog {
    is_compared: bool,
    retry_at_ms: u64,
    timeout: Extension,
}

impl StaleCatalog {
    pub(super) fn advance(&mut self, context: &mut Context<'_, '_>) {
        if self.is_compared
            || unverified_restore(context).is_none()
            || !context.round.has_uptime(self.retry_at_ms)
        {
            return;
        }
        match context.perform(SUBJECT, &Task::List, 0, &mut self.timeout) {
            None => {}
            Some(Ok(Done::Verified(stored))) => {
                self.is_compared = true;
                let numbers = deleted(context, &stored);
                context.record([Command::ExpireBackups { numbers }]);
            }
            Some(_) => self.retry_at_ms = context.round.uptime_ms + RETRY_MS,
        }
    }
}

/// Returns when the masters were restored, unless a verification has succeeded since.
fn unverified_restore(context: &Context<'_, '_>) -> Option<Time> {
    let restored_at = context.round.state.restored_at?;
    (restored_at > context.state.verified_at && context.round.view.has_level_7())
        .then_some(restored_at)
}

/// Lists the backups without a snapshot that the former masters may have expired. Any other missing snapshot is a loss,
/// which fails the verification.
pub(super) fn deleted(context: &Context<'_, '_>, stored: &BTreeSet<String>) -> Vec<u64> {
    let Some(restored_at) = unverified_restore(context) else { return Vec::new() };
    let mut numbers = context.state.expirable(restored_at);
    numbers.retain(|number| {
        context.state.catalog.get(number).is_some_and(|backup| !is_stored(stored, &backup.snapshot))
    });
    numbers
}

/// Returns whether a snapshot exists. Some versions of restic name a new snapshot by the start of its id.
pub(super) fn is_stored(stored: &BTreeSet<String>, id: &str) -> bool {
    stored.range(id.to_owned()..).next().is_some_and(|full| full.starts_with(id))
}
