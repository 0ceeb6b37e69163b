//! Records of an agent's drain, deferred removal, removal and adoption.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::types::id::{EventNumber, Role};
use crate::types::resources::Resources;
use crate::types::time::Time;

/// An agent that was marked gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GoneAgent {
    /// When the agent was marked gone.
    #[serde(rename = "a")]
    pub at: Time,
    /// When the record is pruned.
    #[serde(rename = "u")]
    pub until: Time,
    /// The agent's hostname.
    #[serde(rename = "h")]
    pub hostname: Arc<str>,
}

/// The limit that defers marking an agent unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Spared {
    /// Too many agents have not re-registered since the leader changed (`--recovery-agent-removal-limit`).
    #[serde(rename = "r")]
    Recovery,
    /// The removal rate limit has been reached (`--agent-removal-rate-limit`).
    #[serde(rename = "q")]
    Rate,
}

/// An agent's drain, in progress or finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    /// The drain's progress.
    #[serde(rename = "s")]
    pub state: DrainState,
    /// Upper bound on the tasks' kill grace periods, in nanoseconds.
    #[serde(rename = "g", default, skip_serializing_if = "Option::is_none")]
    pub max_grace_ns: Option<u64>,
    /// Whether the agent is marked gone once it is drained.
    #[serde(rename = "m", default, skip_serializing_if = "std::ops::Not::not")]
    pub mark_gone: bool,
    /// When the operator requested the drain.
    #[serde(rename = "t")]
    pub started_at: Time,
}

/// The progress of a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrainState {
    /// The agent still has an active task, an unacknowledged terminal update, a pending operation or a container of a
    /// removed framework.
    #[serde(rename = "r")]
    Draining,
    /// The agent is empty.
    #[serde(rename = "d")]
    Drained,
}

impl Drain {
    /// Returns whether the drain is still in progress.
    pub fn runs(&self) -> bool {
        self.state == DrainState::Draining
    }

    /// Returns when its maximum grace period ends, after which it waits for no framework.
    pub fn deadline(&self) -> Option<Time> {
        self.max_grace_ns.map(|grace| self.started_at.after_ms(grace / 1_000_000))
    }
}

/// The resources that a removed framework still occupies on an agent. Like those of tasks, they are not counted as used
/// while the agent is unreachable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lingering {
    /// The framework's wire id.
    #[serde(rename = "w")]
    pub wire_id: Arc<str>,
    /// The role and resources of each of its tasks and executors.
    #[serde(rename = "h")]
    pub holds: Vec<(Role, Resources)>,
}

/// The record of an agent's latest adoption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// See [`AgentAdopted::position`](crate::adoption::AgentAdopted::position).
    #[serde(rename = "p")]
    pub position: EventNumber,
    /// See [`AgentAdopted::fork`](crate::adoption::AgentAdopted::fork).
    #[serde(rename = "f")]
    pub fork: EventNumber,
    /// The last event of the adoption. No launch up to it is ever sent to the agent.
    #[serde(rename = "t")]
    pub through: EventNumber,
}
