//! Epochs keep ids and directive numbers unique when the journal is restored from a backup.
//!
//! A master cannot tell a restore from a restart, so every leader after the first starts an epoch: event and
//! offer numbers skip ahead to the time in microseconds, and new agent and framework ids get a random tag. An
//! agent that reports a skipped number received it from history that this journal does not contain.

use serde::{Deserialize, Serialize};

use super::Cluster;
use crate::connection::Connection;
use crate::draft::Draft;
use crate::effect::Effect;
use crate::event::Apply;
use crate::framework::FrameworkDisconnected;
use crate::id::EventNumber;
use crate::state::State;
use crate::time::Time;

/// The number of epochs that the state retains.
pub const EPOCHS_MAX: usize = 10_000;

/// A failover timeout that is overdue by this much expired during an outage, not during an ordinary election.
const OUTAGE_MS: u64 = 10_000;

/// An epoch started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochStarted {
    /// The last number of the previous epoch that a directive can carry.
    #[serde(rename = "a")]
    pub after: EventNumber,
    /// The number of this event. Event and offer numbers continue from it.
    #[serde(rename = "f")]
    pub first: EventNumber,
    /// The random tag in the agent and framework ids that this epoch assigns.
    #[serde(rename = "g")]
    pub tag: u32,
}

impl Cluster {
    /// Returns the epoch that skipped `number`, and its start time.
    pub fn epoch_that_skipped(&self, number: EventNumber) -> Option<(Time, EpochStarted)> {
        let later = self.epochs.iter().rev().take_while(|(_, epoch)| number < epoch.first);
        later.last().copied().filter(|(_, epoch)| epoch.after < number)
    }

    /// Returns the token with which agents reject stale leaders. Unlike the Raft term, it does not decrease
    /// after a restore.
    pub fn fencing_token(&self) -> u64 {
        self.epochs.last().map_or(0, |(_, epoch)| epoch.first.0).max(self.term)
    }

    /// Returns the prefix of new agent and framework ids.
    pub(crate) fn id_prefix(&self) -> String {
        match self.epochs.last() {
            Some((_, epoch)) => format!("{}-{:08x}", self.id, epoch.tag),
            None => self.id.to_string(),
        }
    }
}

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

impl Apply for EpochStarted {
    fn apply(&self, state: &mut State, at: Time, _effects: &mut Vec<Effect>) {
        let cluster = &mut state.cluster;
        cluster.events = cluster.events.max(self.first);
        cluster.offers = cluster.offers.max(self.first.0);
        cluster.epochs.push_back((at, *self));
        if cluster.epochs.len() > EPOCHS_MAX {
            cluster.epochs.pop_front();
        }
    }
}
