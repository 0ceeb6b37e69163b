//! Events that launch or reject tasks.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::events::apply::Apply;
use crate::model::effect::{Directive, Effect, OperatorMessage};
use crate::model::framework::outcome::{Fate, TaskRefused};
use crate::model::state::State;
use crate::model::task::{NewExecutor, Task};
use crate::types::id::{
    AgentId, ExecutorId, ExecutorKey, FrameworkId, OfferId, Role, TaskId, TaskKey,
};
use crate::types::resources::Resources;
use crate::types::status::TaskState;
use crate::types::time::Time;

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

impl Apply for TaskRefused {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        let counted = (self.status.state, self.status.source, self.status.reason);
        *OrdMap::entry(&mut state.ended, counted).or_default() += 1;
        state.count_end(self.framework, self.status.state);
        state.note_outcome(self.framework, Fate::TaskRefused(self.clone()));
        state.send(self.framework, self.message(), effects);
    }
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
