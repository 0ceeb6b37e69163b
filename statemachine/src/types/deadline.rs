//! The kinds of timeout that a tick fires.

use serde::{Deserialize, Serialize};

use super::id::{AgentId, FrameworkId, OfferId};

/// A timeout that a tick fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Deadline {
    /// A framework awaited after a leader change becomes disconnected.
    #[serde(rename = "a")]
    FrameworkAbsent(FrameworkId),
    /// A disconnected framework is removed.
    #[serde(rename = "f")]
    FrameworkFailover(FrameworkId),
    /// A disconnected or awaited agent becomes unreachable. An unreachable agent is pruned.
    #[serde(rename = "r")]
    AgentReregister(AgentId),
    /// A gone agent is pruned.
    #[serde(rename = "g")]
    AgentForgotten(AgentId),
    /// An offer is rescinded.
    #[serde(rename = "o")]
    OfferExpiry(OfferId),
    /// Completed tasks and frameworks are pruned.
    #[serde(rename = "h")]
    HistoryForgotten,
}
