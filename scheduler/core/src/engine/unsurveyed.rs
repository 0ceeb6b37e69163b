//! Tracks the agents that may hold something that the scheduler's state lacks.

use std::collections::BTreeSet;
use std::sync::Arc;

use statemachine::agent::Agent;
use statemachine::{AgentId, Event as ClusterEvent, Time};

use crate::model::State;

/// The agents whose volumes and tasks must be compared with the state.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent reason to survey")]
pub(super) struct Survey {
    pub(super) agents: BTreeSet<AgentId>,
    /// The agents that are surveyed again when their time to reconnect ends.
    pub(super) postponed: BTreeSet<(Time, AgentId)>,
    /// The agents with a copy of another agent's volumes. They are surveyed again when that one may have returned or left.
    pub(super) undecided: BTreeSet<AgentId>,
    /// Whether all agents must be surveyed.
    pub(super) is_complete: bool,
    /// Whether an agent was removed, possibly without updates of its tasks.
    pub(super) has_removals: bool,
    /// Whether this leader is the first after `backup restore` or `quorum recover`, and has not recorded that.
    pub(super) is_restored: bool,
    /// Whether any agent was ever ahead of the journal. Only then can tasks be without an instance.
    pub(super) has_adoptions: bool,
}

impl Survey {
    pub(super) fn everything(state: &State) -> Self {
        Self { is_complete: !state.is_unused(), ..Self::default() }
    }

    pub(super) fn is_due(&self, now: Time) -> bool {
        let has_expired = self.postponed.first().is_some_and(|(at, _)| *at <= now);
        self.is_complete || self.has_removals || !self.agents.is_empty() || has_expired
    }

    pub(super) fn note_restore(&mut self) {
        (self.is_restored, self.is_complete) = (true, true);
    }

    /// Surveys all agents again, because the scheduler has a new framework.
    pub(super) fn repeat(&mut self) {
        self.is_complete = true;
    }

    /// Notes a cluster event, even while the scheduler is unused: the backup may be older than its first service.
    pub(super) fn note(
        &mut self,
        state: &State,
        cluster: &statemachine::State,
        event: &ClusterEvent,
    ) {
        let id = match event {
            ClusterEvent::AgentRegistered(it) => {
                // A pruned agent that is adopted ends the wait for the writers that it no longer has.
                let is_adopted = cluster.agents.get(&it.id).is_some_and(|it| it.adoption.is_some());
                self.has_removals |= is_adopted && !state.is_unused();
                it.id
            }
            ClusterEvent::AgentReregistered(it) => it.id,
            ClusterEvent::AgentAdopted(it) => it.id,
            ClusterEvent::AgentDisconnected(it) => it.id,
            ClusterEvent::AgentUnreachable(it) => it.id,
            ClusterEvent::ResourcesConverted(it) => it.agent,
            // The task may belong to a framework that the scheduler had in the history that a restore lost.
            ClusterEvent::TaskUpdated(it) if self.has_adoptions => {
                let framework = cluster.frameworks.get(&it.key.framework);
                let task = framework.filter(|it| !it.connection.is_connected());
                let Some(task) = task.and_then(|_| cluster.tasks.get(&it.key)) else { return };
                task.agent
            }
            ClusterEvent::AgentForgotten(_)
            | ClusterEvent::AgentUnregistered(_)
            | ClusterEvent::AgentGone(_) => return self.has_removals |= !state.is_unused(),
            _ => return,
        };
        let is_relevant = |agent: &Arc<Agent>| {
            agent.adoption.is_some() || agent.total.iter().any(|it| it.volume_id().is_some())
        };
        if cluster.agents.get(&id).is_some_and(is_relevant) {
            self.agents.insert(id);
        }
    }
}
