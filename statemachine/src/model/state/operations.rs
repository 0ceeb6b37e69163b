//! Lookups and updates of tracked operations.

use std::sync::Arc;

use super::State;
use crate::model::effect::{Effect, FrameworkMessage};
use crate::model::framework::outcome::Fate;
use crate::model::operation::{Followed, OperationUpdate};
use crate::types::id::{AgentId, FrameworkId, OperationKey};

impl State {
    /// Returns an operation's current status. A pending operation on an unreachable agent is unreachable.
    pub fn operation_status(&self, tracked: &Followed) -> OperationUpdate {
        let agent = self.agents.get(&tracked.agent);
        let is_unreachable = agent.is_some_and(|agent| agent.unreachable_since.is_some());
        let is_pending = tracked.finished_at.is_none();
        if is_unreachable && is_pending { tracked.unreachable() } else { tracked.status() }
    }

    /// Returns a framework's tracked operations, in id order.
    pub fn operations_of(&self, framework: FrameworkId) -> impl Iterator<Item = &Arc<Followed>> {
        let first = OperationKey { framework, operation: "".into() };
        let all = self.operations.range(first..).map(|(_, tracked)| tracked);
        all.take_while(move |tracked| tracked.key.framework == framework)
    }

    /// Starts tracking a pending operation.
    pub(crate) fn track_operation(&mut self, tracked: Arc<Followed>) {
        if let Some(agent) = self.agent_mut(tracked.agent) {
            agent.operations.insert(tracked.key.clone());
        }
        self.operations.insert(tracked.key.clone(), tracked);
    }

    /// Stops tracking an operation.
    pub(crate) fn untrack_operation(&mut self, key: &OperationKey) {
        if let Some(tracked) = self.operations.remove(key)
            && let Some(agent) = self.agent_mut(tracked.agent)
        {
            agent.operations.remove(key);
            self.note_emptied(tracked.agent);
        }
    }

    /// Reports the pending operations of a removed agent as gone, and stops tracking them.
    pub(crate) fn lose_operations(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        for tracked in self.pending_on(agent) {
            let framework = tracked.key.framework;
            self.send(framework, FrameworkMessage::OperationUpdated(tracked.gone()), effects);
            self.untrack_operation(&tracked.key);
            self.note_outcome(framework, Fate::OperationGone(tracked));
        }
    }

    /// Reports the pending operations of an unreachable agent as unreachable.
    pub(crate) fn suspend_operations(&self, agent: AgentId, effects: &mut Vec<Effect>) {
        for tracked in self.pending_on(agent) {
            let update = FrameworkMessage::OperationUpdated(tracked.unreachable());
            self.send(tracked.key.framework, update, effects);
        }
    }

    pub(crate) fn pending_on(&self, agent: AgentId) -> Vec<Arc<Followed>> {
        let pending = self.agents.get(&agent).into_iter().flat_map(|agent| &agent.operations);
        pending.filter_map(|key| self.operations.get(key).cloned()).collect()
    }
}
