//! Response types for agents whose removal is deferred by a removal limit.

use serde::{Deserialize, Serialize};

/// GET lists the held agents, and POST marks them unreachable.
pub const HELD_PATH: &str = "/held-agents";

/// The agents that are held, or that a POST has just marked unreachable.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HeldAgents {
    /// Sorted by id.
    pub agents: Vec<HeldAgent>,
}

/// A timed-out agent that a removal limit keeps from being marked unreachable.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HeldAgent {
    /// The agent's id.
    pub agent_id: String,
    /// The agent's hostname.
    pub hostname: String,
    /// The master flag that defers the removal.
    pub limit: String,
    /// When the limit is checked again, in seconds since the epoch.
    pub until: f64,
    /// The last known number of tasks on the agent.
    pub tasks: usize,
}
