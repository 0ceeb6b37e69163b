//! The event that launches a task group atomically.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{ExecutorSpec, Fault, NewExecutor, Task, TaskSpec};
use crate::effect::{Directive, Effect, OperatorMessage};
use crate::event::Apply;
use crate::id::{AgentId, ExecutorId, ExecutorKey, FrameworkId, OfferId, Role, TaskId, TaskKey};
use crate::resources::Resources;
use crate::state::State;
use crate::status::TaskState;
use crate::time::Time;

/// A task group to launch on one executor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSpec {
    /// The executor.
    pub executor: ExecutorSpec,
    /// The tasks. Their own `executor` fields are ignored.
    pub tasks: Vec<TaskSpec>,
    /// An error of the operation ([`Fault::Id`], [`Fault::Unauthorized`]), reported before errors of the tasks, or an
    /// error of the executor, reported after them.
    pub fault: Option<Fault>,
}

/// A task group was launched. Once committed, it is sent to the agent in one directive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupLaunched {
    /// The framework.
    #[serde(rename = "f")]
    pub framework: FrameworkId,
    /// The agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The allocation role.
    #[serde(rename = "l")]
    pub role: Role,
    /// The group's executor.
    #[serde(rename = "e")]
    pub executor: ExecutorId,
    /// Set if the group starts its executor.
    #[serde(rename = "x", default, skip_serializing_if = "Option::is_none")]
    pub new_executor: Option<NewExecutor>,
    /// The tasks, in the framework's order.
    #[serde(rename = "t")]
    pub tasks: Vec<Grouped>,
    /// See [`Task::offer`].
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
}

/// One task of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grouped {
    /// The task id.
    #[serde(rename = "t")]
    pub id: TaskId,
    /// The task's resources.
    #[serde(rename = "r")]
    pub resources: Resources,
    /// The encoded v1 `TaskInfo`, without resources and executor.
    #[serde(rename = "b")]
    pub payload: Bytes,
}

impl GroupLaunched {
    fn task(&self, grouped: &Grouped, state: &State, at: Time) -> Task {
        Task {
            key: TaskKey { framework: self.framework, task: grouped.id.clone() },
            agent: self.agent,
            executor: Some(self.executor.clone()),
            role: self.role.clone(),
            resources: grouped.resources.clone(),
            state: TaskState::Staging,
            statuses: Vec::new(),
            pending: None,
            acknowledged: None,
            kill: None,
            launched: state.cluster.events,
            launched_at: at,
            completed_at: None,
            grouped: true,
            offer: self.offer,
            payload: grouped.payload.clone(),
        }
    }
}

impl Apply for GroupLaunched {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        let (agent, framework) = (self.agent, self.framework);
        let key = ExecutorKey { agent, framework, executor: self.executor.clone() };
        if let Some(new) = &self.new_executor {
            state.start_executor(&key, &self.role, new);
        }
        let mut tasks = Vec::with_capacity(self.tasks.len());
        for grouped in &self.tasks {
            let task = state.add_task(self.task(grouped, state, at));
            effects.push(Effect::Operators(OperatorMessage::TaskAdded(Arc::clone(&task))));
            tasks.push(task);
        }
        let executor = state.executors.get(&key).cloned();
        state.direct(agent, Directive::LaunchGroup(tasks, executor), effects);
    }
}
