//! Epochs keep ids and directive numbers unique when the journal is restored from a backup.
//!
//! A master cannot tell a restore from a restart, so every leader after the first starts an epoch: event and
//! offer numbers skip ahead to the time in microseconds, and new agent and framework ids get a random tag. An
//! agent that reports a skipped number received it from history that this journal does not contain.

use crate::commands::draft::Draft;
use crate::events::framework::removal::FrameworkDisconnected;
use crate::model::cluster::EpochStarted;
use crate::types::connection::Connection;
use crate::types::id::EventNumber;

/// A failover timeout that is overdue by this much expired during an outage, not during an ordinary election.
const OUTAGE_MS: u64 = 10_000;

/// Starts an epoch whose numbers exceed `floor`, even if the clock is behind.
pub(crate) fn start_epoch(draft: &mut Draft<'_>, after: EventNumber, floor: u64) {
    let context = draft.context();
    let next = draft.state().cluster.events.0.max(floor) + 1;
    let first = EventNumber(context.now.0.saturating_mul(1000).max(next));
    draft.record(EpochStarted { after, first, tag: context.seed as u32 });
    extend_overdue_failovers(draft);
}

/// Gives frameworks time to resubscribe if their failover timeout expired without a leader. A framework that
/// was disconnected when the backup was taken has probably returned since, and removing it would kill its tasks.
fn extend_overdue_failovers(draft: &mut Draft<'_>) {
    let context = draft.context();
    let is_overdue = |connection| matches!(connection, Connection::Disconnected { until } if until.after_ms(OUTAGE_MS) < context.now);
    let frameworks = draft.state().frameworks.values();
    let overdue: Vec<_> =
        frameworks.filter(|it| is_overdue(it.connection)).map(|it| it.id).collect();
    let until = context.now.after_ms(context.settings.framework_failover_minimum_ms);
    for id in overdue {
        draft.record(FrameworkDisconnected { id, until });
    }
}
