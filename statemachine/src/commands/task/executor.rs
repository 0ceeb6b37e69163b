//! Shutdown and termination of custom executors.

use std::sync::Arc;

use bytes::Bytes;

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::task::status::{ExecutorEnded, ExecutorShutdownRequested, TaskKillRequested};
use crate::model::task::Task;
use crate::types::id::{AgentId, ExecutorId, ExecutorKey, FrameworkId, Session, TaskKey};
use crate::types::rejection::Rejection;

/// SHUTDOWN.
#[derive(Clone, Debug, PartialEq)]
pub struct ShutdownExecutor {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The executor's agent; none if the id is not of this cluster.
    pub agent: Option<AgentId>,
    /// The executor id.
    pub executor: ExecutorId,
}

/// An agent's report that an executor has terminated.
#[derive(Clone, Debug, PartialEq)]
pub struct ExecutorExited {
    /// The reporting agent.
    pub agent: AgentId,
    /// The session that carried the report.
    pub session: Session,
    /// The framework's wire id.
    pub framework: Arc<str>,
    /// The executor id.
    pub executor: ExecutorId,
    /// The raw wait status, or -1 if unknown.
    pub status: i32,
}

impl Decide for ShutdownExecutor {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let Some(agent) = self.agent else {
            return Ok(Reply::Done);
        };
        let (framework, executor) = (self.framework, self.executor.clone());
        let key = ExecutorKey { agent, framework, executor };
        if draft.state().executors.contains_key(&key) {
            draft.record(ExecutorShutdownRequested { key });
            return Ok(Reply::Done);
        }
        // The state has no executor for a command task, but its framework sees one with the task's id.
        let key = TaskKey { framework, task: (*self.executor).into() };
        let is_command_task = |task: &Arc<Task>| {
            task.agent == agent && task.executor.is_none() && !task.state.is_terminal()
        };
        if draft.state().tasks.get(&key).is_some_and(is_command_task) {
            draft.record(TaskKillRequested { key, policy: Bytes::new() });
        }
        Ok(Reply::Done)
    }
}

impl Decide for ExecutorExited {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        let Some(framework) = state.framework_by_wire_id(&self.framework) else {
            return Ok(Reply::Done);
        };
        let key = ExecutorKey {
            agent: self.agent,
            framework: framework.id,
            executor: self.executor.clone(),
        };
        let current = state.agents.get(&self.agent).and_then(|agent| agent.session());
        if current == Some(self.session) && state.executors.contains_key(&key) {
            draft.record(ExecutorEnded { key, status: self.status });
        }
        Ok(Reply::Done)
    }
}
