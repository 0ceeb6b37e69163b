//! Adoption: the masters take over the reservations, volumes, frameworks, executors and tasks that an agent
//! has and the journal lacks, after a restore from backup or a migration.
//!
//! [`AdmitAgent`] detects that an agent is ahead of the journal and requires its [`Inventory`], which then
//! replaces the journal's record of that agent in one decision.

mod admit;
mod events;
mod reconcile;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use admit::AdmitAgent;
pub use events::{AgentAdopted, ExecutorAdopted, FrameworkAdopted, TaskAdopted};

use crate::framework::Description;
use crate::id::{AgentId, EventNumber, ExecutorId, Role, TaskId};
use crate::resources::Resources;
use crate::state::State;
use crate::status::{Status, TaskState};
use crate::task::NewExecutor;

/// An agent's checkpointed state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The agent's resources. Only dynamic reservations and persistent volumes are read.
    pub resources: Resources,
    /// The frameworks with tasks or executors on the agent, by wire id.
    pub frameworks: BTreeMap<Arc<str>, FrameworkInventory>,
}

/// One framework's part of an [`Inventory`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrameworkInventory {
    /// The latest `FrameworkInfo` that the agent received.
    pub description: Arc<Description>,
    /// Running custom and default executors, each with its allocation role.
    pub executors: BTreeMap<ExecutorId, (Role, NewExecutor)>,
    /// Tasks, including terminal tasks with unacknowledged updates.
    pub tasks: BTreeMap<TaskId, TaskInventory>,
}

/// One task of an [`Inventory`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskInventory {
    /// The allocation role.
    #[serde(rename = "l")]
    pub role: Role,
    /// The task's resources, without its executor's.
    #[serde(rename = "r")]
    pub resources: Resources,
    /// The executor; none for a command task.
    #[serde(rename = "e", default, skip_serializing_if = "Option::is_none")]
    pub executor: Option<ExecutorId>,
    /// Whether the task belongs to a task group.
    #[serde(rename = "g", default, skip_serializing_if = "std::ops::Not::not")]
    pub grouped: bool,
    /// The latest status; none while the task is staging.
    #[serde(rename = "s", default, skip_serializing_if = "Option::is_none")]
    pub status: Option<Arc<Status>>,
    /// The encoded v1 `TaskInfo`, without resources.
    #[serde(rename = "b")]
    pub payload: Bytes,
}

impl TaskInventory {
    /// Returns the task's latest state.
    pub fn state(&self) -> TaskState {
        self.status.as_ref().map_or(TaskState::Staging, |status| status.state)
    }
}

/// The record of an agent's latest adoption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// See [`AgentAdopted::position`].
    #[serde(rename = "p")]
    pub position: EventNumber,
    /// See [`AgentAdopted::fork`].
    #[serde(rename = "f")]
    pub fork: EventNumber,
    /// The last event of the adoption. No launch up to it is ever sent to the agent.
    #[serde(rename = "t")]
    pub through: EventNumber,
}

impl State {
    /// Returns whether a directive was based on stale state and discarded when its agent was adopted.
    pub fn is_directive_discarded(&self, agent: AgentId, directive: EventNumber) -> bool {
        let adoption = self.agents.get(&agent).and_then(|agent| agent.adoption);
        adoption.is_some_and(|it| it.fork < directive && directive < it.through)
            && self.cluster.epoch_that_skipped(directive).is_none()
    }
}
