//! Epochs keep ids and directive numbers unique when the journal is restored from a backup.
//!
//! A master cannot tell a restore from a restart, so every leader after the first starts an epoch: event and
//! offer numbers skip ahead to the time in microseconds, and new agent and framework ids get a random tag. An
//! agent that reports a skipped number received it from history that this journal does not contain.

use crate::commands::draft::Draft;
use crate::model::cluster::EpochStarted;
use crate::types::id::EventNumber;

/// Starts an epoch whose numbers exceed `floor`, even if the clock is behind.
pub(crate) fn start_epoch(draft: &mut Draft<'_>, after: EventNumber, floor: u64) {
    let context = draft.context();
    let next = draft.state().cluster.events.0.max(floor) + 1;
    let first = EventNumber(context.now.0.saturating_mul(1000).max(next));
    draft.record(EpochStarted { after, first, tag: context.seed as u32 });
}
