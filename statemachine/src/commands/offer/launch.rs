//! LAUNCH: validates each task against the state, then launches or rejects it.

use std::sync::Arc;

use super::accept::AcceptContext;
use crate::commands::draft::Draft;
use crate::commands::task::spec::{ExecutorSpec, Fault, TaskSpec};
use crate::events::task::launch::TaskLaunched;
use crate::model::framework::outcome::TaskRefused;
use crate::model::state::State;
use crate::model::task::NewExecutor;
use crate::types::id::{ExecutorKey, TaskKey};
use crate::types::resources::Resources;
use crate::types::status::{Reason, Status, TaskState};

/// Launches or rejects each task independently.
pub(super) fn launch(draft: &mut Draft<'_>, accepted: &mut AcceptContext, tasks: &[TaskSpec]) {
    for task in tasks {
        let checked = match &task.fault {
            Some(Fault::Unauthorized(fault)) => Err((Reason::TASK_UNAUTHORIZED, fault.to_string())),
            _ => {
                check(draft.state(), accepted, task).map_err(|fault| (Reason::TASK_INVALID, fault))
            }
        };
        match checked {
            Ok(needed) => start(draft, accepted, task, &needed),
            Err((reason, fault)) => reject_task(draft, accepted, task, (reason, &fault)),
        }
    }
}

/// Validates a task and returns the resources that it needs, including those of a new executor.
fn check(state: &State, accepted: &AcceptContext, task: &TaskSpec) -> Result<Resources, String> {
    check_task(state, accepted, task)?;
    let executor = task.executor.as_ref();
    check_unmixed("Task", [&task.resources].into_iter().chain(executor.map(|it| &it.resources)))?;
    let mut needed = task.resources.clone();
    if let Some(executor) = new_executor(state, accepted, executor)? {
        needed.add_all(&executor.resources);
    }
    if accepted.holds(&needed) {
        Ok(needed)
    } else {
        Err(format!(
            "Total resources {} required by task and its executor is more than available {}",
            needed.in_brief(),
            accepted.available.rest.in_brief()
        ))
    }
}

/// Checks that no resource name is used both revocably and non-revocably, even if the executor is already running.
pub(super) fn check_unmixed<'a>(
    subject: &str,
    users: impl Iterator<Item = &'a Resources>,
) -> Result<(), String> {
    let all: Resources = users.flatten().cloned().collect();
    let mixed = all.mixed().map(|name| {
        format!("{subject} and its executor mix revocable and non-revocable resources: {name}")
    });
    mixed.map_or(Ok(()), Err)
}

/// Validates a task apart from its resources, in the order of Mesos: id, uniqueness, agent, then the other fields.
pub(super) fn check_task(
    state: &State,
    accepted: &AcceptContext,
    task: &TaskSpec,
) -> Result<(), String> {
    if let Some(Fault::Id(fault)) = &task.fault {
        return Err(fault.to_string());
    }
    let key = TaskKey { framework: accepted.framework, task: task.id.clone() };
    match state.tasks.get(&key) {
        Some(existing) if existing.state == TaskState::Unreachable => {
            return Err(format!("Task reuses the ID of an unreachable task: {}", task.id));
        }
        Some(_) => return Err(format!("Task has duplicate ID: {}", task.id)),
        None => {}
    }
    if task.agent != Some(accepted.available.agent) {
        let named = match &task.fault {
            Some(Fault::Agent(name)) => name.to_string(),
            _ => task.agent.map_or_default(|agent| state.agent_text(agent)),
        };
        return Err(format!(
            "Task uses invalid agent {named} while agent {} is expected",
            state.agent_text(accepted.available.agent)
        ));
    }
    match &task.fault {
        Some(Fault::Shape(fault)) => Err(fault.to_string()),
        _ => Ok(()),
    }
}

/// Returns the executor that this task starts; none for a command task or a running executor, whose description must
/// match.
pub(super) fn new_executor(
    state: &State,
    accepted: &AcceptContext,
    requested: Option<&ExecutorSpec>,
) -> Result<Option<NewExecutor>, String> {
    let Some(requested) = requested else {
        return Ok(None);
    };
    let key = ExecutorKey {
        agent: accepted.available.agent,
        framework: accepted.framework,
        executor: requested.id.clone(),
    };
    match state.executors.get(&key) {
        None => Ok(Some(NewExecutor {
            resources: requested.resources.clone(),
            payload: requested.payload.clone(),
        })),
        Some(existing)
            if existing.payload == requested.payload
                && existing.resources == requested.resources =>
        {
            Ok(None)
        }
        Some(existing) => Err(format!(
            "ExecutorInfo is not compatible with existing ExecutorInfo with same ExecutorID. \
             '{}' runs with {} and is asked for with {}; all else must be the same as well",
            requested.id, existing.resources, requested.resources
        )),
    }
}

fn start(draft: &mut Draft<'_>, accepted: &mut AcceptContext, task: &TaskSpec, needed: &Resources) {
    accepted.spend(needed);
    let new_executor = new_executor(draft.state(), accepted, task.executor.as_ref()).ok().flatten();
    draft.record(TaskLaunched {
        key: TaskKey { framework: accepted.framework, task: task.id.clone() },
        agent: accepted.available.agent,
        role: accepted.role.clone(),
        resources: task.resources.clone(),
        executor: task.executor.as_ref().map(|executor| executor.id.clone()),
        new_executor,
        payload: task.payload.clone(),
        offer: Some(accepted.offer),
    });
}

pub(super) fn reject_task(
    draft: &mut Draft<'_>,
    accepted: &AcceptContext,
    task: &TaskSpec,
    (reason, fault): (Reason, &str),
) {
    let status = Status::by_master(TaskState::Error, reason, fault, draft.context().now);
    draft.record(TaskRefused {
        framework: accepted.framework,
        task: task.id.clone(),
        agent: Some(accepted.available.agent),
        status: Arc::new(status),
        offer: Some(accepted.offer),
    });
}
