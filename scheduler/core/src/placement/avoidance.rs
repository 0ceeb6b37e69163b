//! The agents that a workload avoids for reasons other than its definition.

use std::collections::BTreeSet;

use statemachine::AgentId;

/// The agents that waiting instances avoid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Avoidance {
    /// The agents where the workload failed recently. They are used only if no other agent has room.
    pub(crate) failed: BTreeSet<AgentId>,
    /// The agent of the latest failure, which is the last choice for the next launch.
    pub(crate) latest: Option<AgentId>,
    /// The agents that the next launch must not use.
    pub(crate) excluded: BTreeSet<AgentId>,
    /// The agents that have just had no disk space for the job's results.
    pub(crate) full: BTreeSet<AgentId>,
    /// The agents that have prepared the update. If there are any, they win a tie with the others.
    pub(crate) prepared: BTreeSet<AgentId>,
}

impl Avoidance {
    /// Ranks an agent by the workload's failures, lowest first.
    pub(super) fn failures(&self, agent: AgentId) -> u8 {
        if self.latest == Some(agent) { 2 } else { u8::from(self.failed.contains(&agent)) }
    }

    pub(super) fn is_unprepared(&self, agent: AgentId) -> bool {
        !self.prepared.is_empty() && !self.prepared.contains(&agent)
    }
}
