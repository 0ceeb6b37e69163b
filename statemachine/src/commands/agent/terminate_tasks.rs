//! Terminates the tasks of a removed agent and notifies their frameworks.

use std::sync::Arc;

use crate::commands::draft::Draft;
use crate::events::task::status::TaskUpdated;
use crate::types::id::{AgentId, TaskKey};
use crate::types::status::{Reason, Status, TaskState};

/// The status that frameworks receive when the master terminates their tasks.
pub(crate) struct Termination {
    /// For partition-aware frameworks.
    pub(crate) aware: (TaskState, Reason),
    /// For other frameworks.
    pub(crate) unaware: (TaskState, Reason),
    pub(crate) message: &'static str,
}

/// Terminates all tasks of an agent, including unreachable ones, and notifies their frameworks.
pub(crate) fn end_tasks(draft: &mut Draft<'_>, id: AgentId, termination: &Termination) {
    let Some(agent) = draft.state().agents.get(&id).cloned() else {
        return;
    };
    for key in &agent.tasks {
        let is_terminal = draft.state().tasks.get(key).is_none_or(|task| task.state.is_terminal());
        if is_terminal {
            send_terminal_update(draft, key);
        } else {
            end_task(draft, key, termination);
        }
    }
}

/// Terminates a task and notifies its framework.
pub(crate) fn end_task(draft: &mut Draft<'_>, key: &TaskKey, termination: &Termination) {
    let aware = draft.state().is_partition_aware(key.framework);
    let (task_state, reason) = if aware { termination.aware } else { termination.unaware };
    let status = Status::by_master(task_state, reason, termination.message, draft.context().now);
    draft.record(TaskUpdated { key: key.clone(), status: Arc::new(status), latest: task_state });
}

/// Sends a task's terminal state on behalf of its lost agent, if the agent had not yet forwarded it because earlier
/// updates were unacknowledged.
pub(crate) fn send_terminal_update(draft: &mut Draft<'_>, key: &TaskKey) {
    let Some(task) = draft.state().tasks.get(key) else {
        return;
    };
    if !task.state.is_terminal() || task.has_terminal_status() {
        return;
    }
    let latest = task.state;
    let message = "Task terminated before its agent was lost";
    let now = draft.context().now;
    let status = Arc::new(Status::by_master(latest, Reason::AGENT_REMOVED, message, now));
    draft.record(TaskUpdated { key: key.clone(), status, latest });
}
