//! An agent's checkpointed state, which it sends in order to be adopted.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::framework::Description;
use super::task::NewExecutor;
use crate::types::id::{ExecutorId, Role, TaskId};
use crate::types::resources::Resources;
use crate::types::status::{Status, TaskState};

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
