//! Tasks and the executors that run them.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::id::{AgentId, EventNumber, ExecutorId, ExecutorKey, OfferId, Role, TaskKey};
use crate::types::resources::Resources;
use crate::types::status::{Status, TaskState, UpdateId};
use crate::types::time::Time;

/// A task. It is completed once it is terminal and its framework has acknowledged that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// The task's framework and id.
    #[serde(rename = "k")]
    pub key: TaskKey,
    /// The task's agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The custom executor that runs it; none for a command task.
    #[serde(rename = "e", default, skip_serializing_if = "Option::is_none")]
    pub executor: Option<ExecutorId>,
    /// The allocation role.
    #[serde(rename = "l")]
    pub role: Role,
    /// The task's resources, without its executor's.
    #[serde(rename = "r")]
    pub resources: Resources,
    /// The latest known state, which may not have been forwarded yet.
    #[serde(rename = "s")]
    pub state: TaskState,
    /// The statuses forwarded so far, without `data`. Consecutive statuses with one state keep only the last.
    #[serde(rename = "h")]
    pub statuses: Vec<Arc<Status>>,
    /// The full unacknowledged update. It is resent on every resubscription.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub pending: Option<Arc<Status>>,
    /// The UUID of the last acknowledged update, used to recognize retries.
    #[serde(rename = "q", default, skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<UpdateId>,
    /// Set once the framework requests a kill, which is resent until the task terminates.
    #[serde(rename = "z", default, skip_serializing_if = "Option::is_none")]
    pub kill: Option<KillIntent>,
    /// The number of its launch directive, shared by the tasks of a group. Agents report the latest launch that they
    /// received, so launches need no individual confirmation.
    #[serde(rename = "n")]
    pub launched: EventNumber,
    /// When it was launched.
    #[serde(rename = "t")]
    pub launched_at: Time,
    /// When the task was completed.
    #[serde(rename = "c", default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Time>,
    /// Whether it was launched in a task group.
    #[serde(rename = "g", default, skip_serializing_if = "is_false")]
    pub grouped: bool,
    /// The first offer of its ACCEPT call. A retry with that offer returns the task's status.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
    /// The encoded v1 `TaskInfo`, without resources.
    #[serde(rename = "b")]
    pub payload: Bytes,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands out references")]
fn is_false(value: &bool) -> bool {
    !value
}

impl Task {
    /// Returns whether this task's launch starts its executor, which is true for a command task and for a custom
    /// executor's first task. `executor` is the current executor with that id, which may be missing or a later one.
    pub fn starts(&self, executor: Option<&Executor>) -> bool {
        self.executor.is_none()
            || executor.is_some_and(|executor| executor.launched == self.launched)
    }

    /// Returns whether the task occupies its resources: it is neither terminal nor unreachable.
    pub fn holds(&self) -> bool {
        holds(self.state)
    }

    /// Returns whether a terminal status has been forwarded to the framework. The terminal state can be known earlier,
    /// because agents report their latest state while earlier updates are unacknowledged.
    pub(crate) fn has_terminal_status(&self) -> bool {
        self.statuses.last().is_some_and(|status| status.state.is_terminal())
    }
}

/// A pending kill request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillIntent {
    /// When the framework first requested the kill.
    #[serde(rename = "t")]
    pub at: Time,
    /// The newest kill policy given with a KILL, an encoded v1 `KillPolicy`; empty for the task's own.
    #[serde(rename = "p", default, skip_serializing_if = "Bytes::is_empty")]
    pub policy: Bytes,
}

/// A custom executor that is running or starting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Executor {
    /// The executor's agent, framework and id.
    #[serde(rename = "k")]
    pub key: ExecutorKey,
    /// The allocation role.
    #[serde(rename = "l")]
    pub role: Role,
    /// The executor's own resources.
    #[serde(rename = "r")]
    pub resources: Resources,
    /// Set once the framework requests a shutdown, which is resent until the executor terminates.
    #[serde(rename = "z", default, skip_serializing_if = "Option::is_none")]
    pub shutdown: Option<EventNumber>,
    /// The number of the launch that started it.
    #[serde(rename = "n")]
    pub launched: EventNumber,
    /// Whether it occupies its resources; false while its agent is unreachable.
    #[serde(rename = "h")]
    pub holds: bool,
    /// The encoded v1 `ExecutorInfo`, without resources.
    #[serde(rename = "b")]
    pub payload: Bytes,
}

pub(crate) fn holds(state: TaskState) -> bool {
    !state.is_terminal() && state != TaskState::Unreachable
}

/// An executor that starts with a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewExecutor {
    /// The executor's own resources.
    #[serde(rename = "r")]
    pub resources: Resources,
    /// The encoded v1 `ExecutorInfo`, without resources.
    #[serde(rename = "b")]
    pub payload: Bytes,
}
