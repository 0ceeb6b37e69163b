//! Cluster-wide state: identity, leader, feature level and id counters.

mod elect;
mod epoch;
mod feature_level;
mod history;
#[cfg(test)]
mod tests;
mod tick;
mod weights;

use std::sync::Arc;

use imbl::Vector;
use serde::{Deserialize, Serialize};

use crate::id::EventNumber;
use crate::settings::Retention;
use crate::time::Time;

pub use elect::{Lead, LeaderElected};
pub(crate) use epoch::start_epoch;
pub use epoch::{EPOCHS_MAX, EpochStarted};
pub use feature_level::{FeatureLevel, FeatureLevelRaised, RaiseFeatureLevel, UnsupportedLevel};
pub use history::HistoryForgotten;
pub use tick::{DEADLINES_PER_TICK_MAX, Tick};
pub use weights::{Weigh, WeightsUpdated};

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
