//! Builds the inventory that the masters adopt when this agent is ahead of their journal.

use agent_model::keys::ExecutorKey;
use protocol::agents::{FrameworkInventory, Inventory, TaskInventory};
use protocol::v1;

use crate::state::{State, Task};

/// Returns the agent's reservations, volumes, frameworks, executors and tasks.
pub(super) fn inventory(state: &State) -> Inventory {
    let frameworks = state.frameworks.iter().map(|(id, info)| FrameworkInventory {
        info: Some(info.0.clone()),
        executors: executors(state, id),
        tasks: state.tasks_of(id).filter_map(|(_, it)| task(state, id, it)).collect(),
    });
    Inventory {
        resources: state.total.iter().map(|resource| resource.0.clone()).collect(),
        // Other frameworks are shutting down, or had only rejected launches, which store a partial `FrameworkInfo`.
        frameworks: frameworks
            .filter(|it| !it.tasks.is_empty() || !it.executors.is_empty())
            .collect(),
    }
}

fn executors(state: &State, framework_id: &str) -> Vec<v1::ExecutorInfo> {
    state
        .executors_of(framework_id)
        .map(|(_, executor)| executor)
        .filter(|it| !it.has_ended && !it.is_command)
        .filter(|it| !it.is_shut_down || !it.tasks.is_empty())
        .map(|executor| executor.info.0.clone())
        .collect()
}

fn task(state: &State, framework_id: &str, task: &Task) -> Option<TaskInventory> {
    let group_executor = task.group.and(task.executor_id.clone()).and_then(|executor_id| {
        state.executors.get(&ExecutorKey { framework_id: framework_id.to_owned(), executor_id })
    });
    Some(TaskInventory {
        info: Some(task.info.as_ref()?.0.clone()),
        status: task.statuses.last().map(|status| status.0.clone()),
        group_executor: group_executor.map(|executor| executor.info.0.clone()),
    })
}
