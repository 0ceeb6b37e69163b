//! The events of an adoption. Unlike their launch counterparts, they send no directive to the agent.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::apply::Apply;
use crate::events::framework::subscription::FrameworkSubscribed;
use crate::model::agent::lifecycle::Adoption;
use crate::model::constraints::OfferConstraints;
use crate::model::effect::{Effect, OperatorMessage};
use crate::model::framework::Description;
use crate::model::inventory::TaskInventory;
use crate::model::operation::Followed;
use crate::model::state::State;
use crate::model::task::{NewExecutor, Task};
use crate::types::connection::Connection;
use crate::types::id::{AgentId, EventNumber, ExecutorKey, FrameworkId, Role, Session, TaskKey};
use crate::types::resources::Resources;
use crate::types::time::Time;

/// An agent's reservations and volumes replaced the journal's record of them. Its offers are rescinded, and
/// operations decided after `fork` are discarded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentAdopted {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// The agent's non-revocable resources, with reservations and volumes applied.
    #[serde(rename = "t")]
    pub total: Resources,
    /// The highest directive number that the agent had checkpointed.
    #[serde(rename = "p")]
    pub position: EventNumber,
    /// The last event that the agent's history and the journal have in common.
    #[serde(rename = "f")]
    pub fork: EventNumber,
    /// Stale task records, each replaced by a following [`TaskAdopted`].
    #[serde(rename = "s", default, skip_serializing_if = "Vec::is_empty")]
    pub superseded: Vec<TaskKey>,
}

/// A framework was recovered from an agent. It is disconnected until its scheduler resubscribes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkAdopted {
    /// The framework's number.
    #[serde(rename = "i")]
    pub id: FrameworkId,
    /// The framework's wire id.
    #[serde(rename = "w")]
    pub wire_id: Arc<str>,
    /// The `FrameworkInfo` that the agent reported.
    #[serde(rename = "d")]
    pub description: Arc<Description>,
    /// When the framework is removed unless it resubscribes.
    #[serde(rename = "u")]
    pub until: Time,
}

/// A running executor was recovered from an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutorAdopted {
    /// The executor's agent, framework and id.
    #[serde(rename = "k")]
    pub key: ExecutorKey,
    /// The allocation role.
    #[serde(rename = "l")]
    pub role: Role,
    /// The executor's resources and `ExecutorInfo`.
    #[serde(rename = "x")]
    pub executor: NewExecutor,
}

/// A task was recovered from an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskAdopted {
    /// The task's framework and id.
    #[serde(rename = "k")]
    pub key: TaskKey,
    /// The agent that reported the task.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The task as the agent reported it.
    #[serde(rename = "t")]
    pub task: TaskInventory,
}

impl Apply for AgentAdopted {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        state.rescind_agent(self.id, effects);
        for key in &self.superseded {
            state.discard_task(key);
        }
        for operation in state.operations_after(self.id, self.fork) {
            state.untrack_operation(&operation.key);
        }
        let through = state.cluster.events;
        state.alter_agent(self.id, |agent| {
            agent.total = self.total.clone();
            agent.fit_revocable();
            // A volume with a destroyed id may be a newer one.
            agent.destroyed.clear();
            agent.adoption = Some(Adoption { position: self.position, fork: self.fork, through });
        });
    }
}

impl FrameworkAdopted {
    /// Returns the subscription that would have created the same framework.
    pub fn as_subscription(&self) -> FrameworkSubscribed {
        FrameworkSubscribed {
            id: self.id,
            wire_id: self.wire_id.clone(),
            description: self.description.clone(),
            suppressed: Vec::new(),
            constraints: OfferConstraints::default(),
            session: Session::default(),
        }
    }
}

impl Apply for FrameworkAdopted {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        self.as_subscription().apply(state, at, effects);
        state.connect_framework(self.id, Connection::Disconnected { until: self.until });
    }
}

impl Apply for ExecutorAdopted {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        state.start_executor(&self.key, &self.role, &self.executor);
        state.extend_adoption(self.key.agent);
    }
}

impl Apply for TaskAdopted {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        let reported = &self.task;
        let task = state.add_task(Task {
            key: self.key.clone(),
            agent: self.agent,
            executor: reported.executor.clone(),
            role: reported.role.clone(),
            resources: reported.resources.clone(),
            state: reported.state(),
            // A terminal status is unacknowledged, so the agent resends it as an ordinary update.
            statuses: reported
                .status
                .iter()
                .filter(|it| !it.state.is_terminal())
                .cloned()
                .collect(),
            pending: None,
            acknowledged: None,
            kill: None,
            launched: state.cluster.events,
            launched_at: at,
            completed_at: None,
            grouped: reported.grouped,
            offer: None,
            payload: reported.payload.clone(),
        });
        state.emptied.remove(&self.agent);
        state.extend_adoption(self.agent);
        effects.push(Effect::Operators(OperatorMessage::TaskAdded(task)));
    }
}

impl State {
    /// Returns an agent's pending operations that were decided after `fork`.
    pub(crate) fn operations_after(&self, id: AgentId, fork: EventNumber) -> Vec<Arc<Followed>> {
        self.pending_on(id).into_iter().filter(|operation| operation.directive > fork).collect()
    }

    fn discard_task(&mut self, key: &TaskKey) {
        let Some(task) = self.tasks.remove(key) else { return };
        if task.holds() {
            self.release_used(task.agent, key.framework, &task.role, &task.resources);
        }
        if let Some(agent) = self.agent_mut(task.agent) {
            agent.tasks.remove(key);
        }
        self.note_emptied(task.agent);
    }

    fn extend_adoption(&mut self, id: AgentId) {
        let through = self.cluster.events;
        if let Some(adoption) = self.agent_mut(id).and_then(|agent| agent.adoption.as_mut()) {
            adoption.through = through;
        }
    }
}
