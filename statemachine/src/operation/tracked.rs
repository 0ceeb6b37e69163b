//! Tracks operations with an id until the framework acknowledges their terminal status.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Conversion;
use crate::effect::{Effect, FrameworkMessage};
use crate::framework::Fate;
use crate::id::{AgentId, EventNumber, FrameworkId, OfferId, OperationId, OperationKey};
use crate::resources::Resources;
use crate::state::State;
use crate::status::UpdateId;
use crate::time::Time;

/// A tracked operation: one that its framework gave an id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Followed {
    /// The operation's framework and id.
    #[serde(rename = "k")]
    pub key: OperationKey,
    /// The agent whose resources it converted.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The kind of operation.
    #[serde(rename = "o")]
    pub kind: Conversion,
    /// The resources before the conversion.
    #[serde(rename = "c")]
    pub consumed: Resources,
    /// The resources after the conversion.
    #[serde(rename = "n")]
    pub converted: Resources,
    /// The number of the directive sent to the agent. The operation finishes when the agent confirms it.
    #[serde(rename = "d")]
    pub directive: EventNumber,
    /// The UUID of the terminal status update.
    #[serde(rename = "u")]
    pub update: UpdateId,
    /// When the operation was accepted.
    #[serde(rename = "t")]
    pub asked_at: Time,
    /// When the agent confirmed it.
    #[serde(rename = "f", default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
    /// See [`super::Label::offer`].
    #[serde(rename = "w", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
}

/// State of an operation, with its number on the v1 wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are the v1 ones")]
pub enum OperationState {
    Pending = 1,
    Finished = 2,
    Error = 4,
    Unreachable = 6,
    GoneByOperator = 7,
    Unknown = 9,
}

/// An operation status update for a framework.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationUpdate {
    /// The operation id.
    pub operation: OperationId,
    /// The operation's state.
    pub state: OperationState,
    /// A human-readable message.
    pub message: Option<Arc<str>>,
    /// The operation's agent.
    pub agent: Option<AgentId>,
    /// The resulting resources of a finished non-speculative operation. The result of a speculative one is known in
    /// advance.
    pub converted: Resources,
    /// Set if the update must be acknowledged.
    pub update: Option<UpdateId>,
}

impl OperationUpdate {
    /// Returns a status with only a state.
    pub(super) fn plain(operation: OperationId, state: OperationState) -> Self {
        let (message, agent, converted, update) = (None, None, Resources::default(), None);
        Self { operation, state, message, agent, converted, update }
    }
}

impl Followed {
    /// Returns the operation's state, ignoring whether its agent is reachable.
    pub fn state(&self) -> OperationState {
        match self.finished_at {
            Some(_) => OperationState::Finished,
            None => OperationState::Pending,
        }
    }

    /// Returns the status to report while the agent is unreachable.
    pub(crate) fn unreachable(&self) -> OperationUpdate {
        self.on_agent(OperationState::Unreachable)
    }

    /// Returns the status to report if the agent was removed while the operation was pending.
    pub(crate) fn gone(&self) -> OperationUpdate {
        self.on_agent(OperationState::GoneByOperator)
    }

    fn on_agent(&self, state: OperationState) -> OperationUpdate {
        let agent = Some(self.agent);
        OperationUpdate { agent, ..OperationUpdate::plain(self.key.operation.clone(), state) }
    }

    /// Returns the latest status.
    pub(crate) fn status(&self) -> OperationUpdate {
        let finished = self.finished_at.is_some();
        let has_result = finished && !self.kind.is_speculative();
        OperationUpdate {
            agent: Some(self.agent),
            converted: if has_result { self.converted.clone() } else { Resources::default() },
            update: finished.then_some(self.update),
            ..OperationUpdate::plain(self.key.operation.clone(), self.state())
        }
    }
}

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
    pub(super) fn track_operation(&mut self, tracked: Arc<Followed>) {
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
            self.tell(framework, FrameworkMessage::OperationUpdated(tracked.gone()), effects);
            self.untrack_operation(&tracked.key);
            self.note_outcome(framework, Fate::OperationGone(tracked));
        }
    }

    /// Reports the pending operations of an unreachable agent as unreachable.
    pub(crate) fn suspend_operations(&self, agent: AgentId, effects: &mut Vec<Effect>) {
        for tracked in self.pending_on(agent) {
            let update = FrameworkMessage::OperationUpdated(tracked.unreachable());
            self.tell(tracked.key.framework, update, effects);
        }
    }

    pub(crate) fn pending_on(&self, agent: AgentId) -> Vec<Arc<Followed>> {
        let pending = self.agents.get(&agent).into_iter().flat_map(|agent| &agent.operations);
        pending.filter_map(|key| self.operations.get(key).cloned()).collect()
    }
}
