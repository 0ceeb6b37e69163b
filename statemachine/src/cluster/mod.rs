//! Cluster-wide state: identity, leader, feature level and id counters.

mod epoch;
mod feature_level;
mod history;
mod lead;
#[cfg(test)]
mod tests;
mod tick;
mod weigh;

use std::sync::Arc;

use imbl::Vector;
use serde::{Deserialize, Serialize};

use crate::id::EventNumber;
use crate::settings::Retention;
use crate::time::Time;

pub(crate) use epoch::start_epoch;
pub use epoch::{EPOCHS_MAX, EpochStarted};
pub use feature_level::{FeatureLevel, FeatureLevelRaised, RaiseFeatureLevel, UnsupportedLevel};
pub use history::HistoryForgotten;
pub use lead::{Lead, LeaderElected};
pub use tick::{DEADLINES_PER_TICK_MAX, Tick};
pub use weigh::{Weigh, WeightsUpdated};

/// The cluster's own fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Made when the quorum was formed; the prefix of all wire ids.
    #[serde(rename = "i")]
    pub id: Arc<str>,
    /// Raft term of the leader that decides.
    #[serde(rename = "t")]
    pub term: u64,
    /// Raft node that leads.
    #[serde(rename = "l")]
    pub leader: u64,
    /// Where it has clients sent, as host:port, if that is not where the other masters reach it.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub public: Option<Arc<str>>,
    /// When it was elected.
    #[serde(rename = "e")]
    pub elected_at: Time,
    /// When the last event was decided.
    #[serde(rename = "n")]
    pub now: Time,
    /// The number of the last applied event.
    #[serde(rename = "v")]
    pub events: EventNumber,
    /// Numbers given out so far.
    #[serde(rename = "f")]
    pub frameworks: u32,
    /// Numbers given out so far.
    #[serde(rename = "a")]
    pub agents: u32,
    /// Numbers given out so far.
    #[serde(rename = "o")]
    pub offers: u64,
    /// When agents were last given up, oldest first: as many as a limit on that has to know.
    #[serde(rename = "g", default, skip_serializing_if = "Vector::is_empty")]
    pub removals: Vector<Time>,
    /// What is kept of what is over.
    #[serde(rename = "r")]
    pub retention: Retention,
    /// When it is looked for what is too old, if anything will be.
    #[serde(rename = "h", default, skip_serializing_if = "Option::is_none")]
    pub forgets_at: Option<Time>,
    /// Determines which event kinds, fields and formats may be written.
    #[serde(rename = "fl", default, skip_serializing_if = "FeatureLevel::is_initial")]
    pub feature_level: FeatureLevel,
    /// The latest [`EPOCHS_MAX`] epochs with their start times, oldest first.
    #[serde(rename = "ep", default, skip_serializing_if = "Vector::is_empty")]
    pub epochs: Vector<(Time, EpochStarted)>,
}
