//! Decides which tasks receive traffic.

use statemachine::task::Task;
use statemachine::{ExecutorKey, State, TaskState};

/// Returns whether a task appears in DNS answers: it is running, healthy, and not being killed. An unreachable instance
/// stays while no other instance of its service serves.
///
/// This runs again after every change of the state, so a condition may depend on any part of it. The caller supplies
/// `has_health_check` because it is costly to decode.
pub(crate) fn is_published(
    state: &State,
    scheduler: &scheduler_core::State,
    task: &Task,
    has_health_check: bool,
) -> bool {
    (task.state == TaskState::Running || scheduler.is_last_resort(&task.key))
        && may_be_running(task)
        && is_healthy(task, has_health_check)
        && !is_stopping(state, task)
        && !is_withdrawn(state, scheduler, task)
}

/// Returns whether a task is running, or was when its agent became unreachable. The state can be ahead of the status
/// updates, and only they carry the container's address.
pub(super) fn may_be_running(task: &Task) -> bool {
    matches!(task.state, TaskState::Running | TaskState::Unreachable)
        && task.statuses.iter().any(|it| it.state == TaskState::Running)
}

fn is_healthy(task: &Task, has_health_check: bool) -> bool {
    task.statuses.iter().rev().find_map(|status| status.healthy).unwrap_or(!has_health_check)
}

fn is_stopping(state: &State, task: &Task) -> bool {
    let executor = task.executor.clone().and_then(|executor| {
        state.executors.get(&ExecutorKey {
            agent: task.agent,
            framework: task.key.framework,
            executor,
        })
    });
    task.kill.is_some() || executor.is_some_and(|executor| executor.shutdown.is_some())
}

/// The built-in scheduler withdraws an instance itself, and on a draining agent only once its replacement is ready.
fn is_withdrawn(state: &State, scheduler: &scheduler_core::State, task: &Task) -> bool {
    if scheduler.framework == Some(task.key.framework) {
        return scheduler.withholds(&task.key);
    }
    state.agents.get(&task.agent).is_none_or(|agent| agent.drain.is_some())
}
