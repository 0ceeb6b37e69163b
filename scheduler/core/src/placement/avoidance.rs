//! The agents that a workload avoids for reasons other than its definition.

use std::collections::BTreeSet;

use statemachine::AgentId;

/// Outweighs any number of instances on an agent.
const FAILURE_PENALTY: u32 = 1 << 24;

/// The agents that waiting instances avoid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Avoidance {
    /// The agents where the workload failed recently. They are used only if no other agent has room.
    pub(crate) failed: BTreeSet<AgentId>,
    /// The agent of the latest failure, which is the last choice for the next launch.
    pub(crate) latest: Option<AgentId>,
    /// The agents that the next launch must not use.
    pub(crate) excluded: BTreeSet<AgentId>,
    /// The agents that have prepared the update. If there are any, they win a tie with the others.
    pub(crate) prepared: BTreeSet<AgentId>,
}

impl Avoidance {
    pub(super) fn penalty(&self, agent: AgentId) -> u32 {
        if self.latest == Some(agent) {
            2 * FAILURE_PENALTY
        } else {
            let is_unprepared = !self.prepared.is_empty() && !self.prepared.contains(&agent);
            u32::from(self.failed.contains(&agent)) * FAILURE_PENALTY + u32::from(is_unprepared)
        }
    }
}
