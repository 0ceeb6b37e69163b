//! Cluster-wide state: identity, leader, feature level, epochs and id counters.

use std::sync::Arc;

use imbl::Vector;
use serde::{Deserialize, Serialize};

use super::settings::Retention;
use crate::types::feature_level::FeatureLevel;
use crate::types::id::EventNumber;
use crate::types::time::Time;

/// Cluster-wide state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// The cluster id, generated when the quorum was formed. It prefixes all wire ids.
    #[serde(rename = "i")]
    pub id: Arc<str>,
    /// The current leader's Raft term.
    #[serde(rename = "t")]
    pub term: u64,
    /// The current leader's Raft node id.
    #[serde(rename = "l")]
    pub leader: u64,
    /// The host:port that clients are redirected to, if it differs from the leader's quorum address.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub public: Option<Arc<str>>,
    /// When the leader was elected.
    #[serde(rename = "e")]
    pub elected_at: Time,
    /// When the last event was decided.
    #[serde(rename = "n")]
    pub now: Time,
    /// The number of the last applied event.
    #[serde(rename = "v")]
    pub events: EventNumber,
    /// The next framework number.
    #[serde(rename = "f")]
    pub frameworks: u32,
    /// The next agent number.
    #[serde(rename = "a")]
    pub agents: u32,
    /// The next offer number.
    #[serde(rename = "o")]
    pub offers: u64,
    /// The times at which agents were last marked unreachable, oldest first, as many as the rate limit needs.
    #[serde(rename = "g", default, skip_serializing_if = "Vector::is_empty")]
    pub removals: Vector<Time>,
    /// The retention of completed tasks and frameworks.
    #[serde(rename = "r")]
    pub retention: Retention,
    /// When history is next pruned, if there is any to prune.
    #[serde(rename = "h", default, skip_serializing_if = "Option::is_none")]
    pub forgets_at: Option<Time>,
    /// Determines which event kinds, fields and formats may be written.
    #[serde(rename = "fl", default, skip_serializing_if = "FeatureLevel::is_initial")]
    pub feature_level: FeatureLevel,
    /// The latest [`EPOCHS_MAX`] epochs with their start times, oldest first.
    #[serde(rename = "ep", default, skip_serializing_if = "Vector::is_empty")]
    pub epochs: Vector<(Time, EpochStarted)>,
}

/// The number of epochs that the state retains.
pub const EPOCHS_MAX: usize = 10_000;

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
