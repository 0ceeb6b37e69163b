//! The events that launch or reject a task.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::{Executor, Task};
use crate::effect::{Directive, Effect, FrameworkMessage, OperatorMessage, TaskUpdate};
use crate::event::Apply;
use crate::framework::Fate;
use crate::id::{
    AgentId, ExecutorId, ExecutorKey, FrameworkId, NamedAgent, OfferId, Role, TaskId, TaskKey,
};
use crate::resources::Resources;
use crate::state::State;
use crate::status::{Status, TaskState};
use crate::time::Time;

/// A task to launch, after syntactic validation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskSpec {
    /// The task id.
    pub id: TaskId,
    /// The named agent; none if the id is not of this cluster.
    pub agent: Option<AgentId>,
    /// The task's resources, without its executor's.
    pub resources: Resources,
    /// Its custom executor; none for a command task.
    pub executor: Option<ExecutorSpec>,
    /// The encoded v1 `TaskInfo`, without resources.
    pub payload: Bytes,
    /// The syntactic validation error, if any.
    pub fault: Option<Fault>,
}

/// The custom executor of a task to launch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutorSpec {
    /// The executor id.
    pub id: ExecutorId,
    /// The executor's own resources.
    pub resources: Resources,
    /// The encoded v1 `ExecutorInfo`, without resources; equal executors are equal bytes.
    pub payload: Bytes,
}

/// A validation error that does not depend on the cluster's state. Mesos validates in a fixed order, so the variant
/// says where the error ranks among the state-dependent checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The task id is invalid. This is reported first.
    Id(Arc<str>),
    /// The task names this agent id, which is not of this cluster.
    Agent(Arc<str>),
    /// Any other error. This is reported after the checks of uniqueness and agent.
    Shape(Arc<str>),
    /// The framework is not authorized to launch the task. No other check is made.
    Unauthorized(Arc<str>),
}

/// A task was launched. Once committed, the launch is sent to the agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskLaunched {
    /// The task.
    #[serde(rename = "k")]
    pub key: TaskKey,
    /// The agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The allocation role.
    #[serde(rename = "l")]
    pub role: Role,
    /// The task's resources.
    #[serde(rename = "r")]
    pub resources: Resources,
    /// Its custom executor.
    #[serde(rename = "e", default, skip_serializing_if = "Option::is_none")]
    pub executor: Option<ExecutorId>,
    /// Set if the task starts its executor.
    #[serde(rename = "x", default, skip_serializing_if = "Option::is_none")]
    pub new_executor: Option<NewExecutor>,
    /// The encoded v1 `TaskInfo`, without resources.
    #[serde(rename = "b")]
    pub payload: Bytes,
    /// See [`Task::offer`].
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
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

/// A task was rejected, and its framework is sent the reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskRefused {
    /// The framework.
    #[serde(rename = "f")]
    pub framework: FrameworkId,
    /// The task.
    #[serde(rename = "t")]
    pub task: TaskId,
    /// The intended agent, if known.
    #[serde(rename = "a", default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<AgentId>,
    /// The status sent to the framework.
    #[serde(rename = "s")]
    pub status: Arc<Status>,
    /// One of the offers of the ACCEPT call; none in old events, or if the call named no offer of this cluster.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
}

impl TaskRefused {
    /// Returns the status update for the framework.
    pub(crate) fn message(&self) -> FrameworkMessage {
        FrameworkMessage::Updated(TaskUpdate {
            task: self.task.clone(),
            agent: self.agent.map(NamedAgent::Ours),
            executor: None,
            status: self.status.clone(),
        })
    }
}

impl Apply for TaskLaunched {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        let executor = self.executor.as_ref().map(|executor| ExecutorKey {
            agent: self.agent,
            framework: self.key.framework,
            executor: executor.clone(),
        });
        if let (Some(key), Some(new)) = (&executor, &self.new_executor) {
            state.start_executor(key, &self.role, new);
        }
        let task = state.add_task(Task {
            key: self.key.clone(),
            agent: self.agent,
            executor: self.executor.clone(),
            role: self.role.clone(),
            resources: self.resources.clone(),
            state: TaskState::Staging,
            statuses: Vec::new(),
            pending: None,
            acknowledged: None,
            kill: None,
            launched: state.cluster.events,
            launched_at: at,
            completed_at: None,
            grouped: false,
            offer: self.offer,
            payload: self.payload.clone(),
        });
        effects.push(Effect::Operators(OperatorMessage::TaskAdded(task.clone())));
        let executor = executor.and_then(|key| state.executors.get(&key).cloned());
        state.direct(self.agent, Directive::Launch(task, executor), effects);
    }
}

impl State {
    /// Adds a task to the state and allocates its resources.
    pub(crate) fn add_task(&mut self, mut task: Task) -> Arc<Task> {
        self.share_with_neighbor(&mut task);
        if task.holds() {
            self.occupy(task.agent, task.key.framework, &task.role, &task.resources);
        }
        let task = Arc::new(task);
        self.tasks.insert(task.key.clone(), task.clone());
        if let Some(agent) = self.agent_mut(task.agent) {
            agent.tasks.insert(task.key.clone());
        }
        task
    }

    /// Reuses the allocations of a task with an adjacent id, which is usually an instance of the same
    /// application. Unlike an intern table, this needs no eviction.
    fn share_with_neighbor(&self, task: &mut Task) {
        let matches = |(_, it): &(&TaskKey, &Arc<Task>)| it.resources.is_identical(&task.resources);
        let previous = self.tasks.get_prev(&task.key).filter(matches);
        let Some((_, neighbor)) =
            previous.or_else(|| self.tasks.get_next(&task.key).filter(matches))
        else {
            task.resources = task.resources.shrunk();
            return;
        };
        task.resources.clone_from(&neighbor.resources);
        if task.role == neighbor.role {
            task.role.clone_from(&neighbor.role);
        }
        if task.executor == neighbor.executor {
            task.executor.clone_from(&neighbor.executor);
        }
    }

    /// Adds an executor that the current event launches, and allocates its resources.
    pub(crate) fn start_executor(&mut self, key: &ExecutorKey, role: &Role, new: &NewExecutor) {
        self.occupy(key.agent, key.framework, role, &new.resources);
        let executor = Executor {
            key: key.clone(),
            role: role.clone(),
            resources: new.resources.clone(),
            shutdown: None,
            launched: self.cluster.events,
            holds: true,
            payload: new.payload.clone(),
        };
        self.executors.insert(key.clone(), Arc::new(executor));
    }
}

impl Apply for TaskRefused {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        let counted = (self.status.state, self.status.source, self.status.reason);
        *OrdMap::entry(&mut state.ended, counted).or_default() += 1;
        state.count_end(self.framework, self.status.state);
        state.note_outcome(self.framework, Fate::TaskRefused(self.clone()));
        state.tell(self.framework, self.message(), effects);
    }
}
