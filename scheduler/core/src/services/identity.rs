//! Decides which tasks have an identity, and as which principal they authenticate.
//!
//! The state has no token. A token names a task, and counts only while that task has an identity here.

use platform_state::namespaces::{prefix_of, prefix_of_job};
use statemachine::{Principal, TaskId, TaskState};

use super::secrets::launched_on;
use crate::model::{State, Workload};

const SERVICE_PREFIX: &str = "service:";
const JOB_PREFIX: &str = "job:";

/// Returns the principal of a task whose definition requests an identity, unless the task has ended, or is unreachable or lost.
pub fn of_task((state, cluster): (&State, &statemachine::State), id: &TaskId) -> Option<Principal> {
    let task = state.task(cluster, id)?;
    // The replacement of a lost instance must be able to take over its frameworks.
    let is_lost =
        state.instance_of(id).is_some_and(|(_, it)| it.silence.is_some_and(|it| it.is_lost));
    let is_active = !task.state.is_terminal() && task.state != TaskState::Unreachable && !is_lost;
    launched_on((state, cluster), task.agent, id)
        .filter(|(_, container)| is_active && container.identity)?;
    let principal = match state.owners.get(id)?.workload() {
        Workload::Service(id) => format!("{SERVICE_PREFIX}{}", id.as_str().trim_start_matches('/')),
        Workload::Job(name) => format!("{JOB_PREFIX}{name}"),
    };
    // A later namespace of the same name belongs to another team.
    let created_at = state.platform.namespaces.created_at(namespace_of(&principal)?)?;
    (created_at <= task.launched_at).then(|| principal.into())
}

/// Returns the name of the namespace that a principal is an identity of, if it has the form of one.
pub fn namespace_of(principal: &str) -> Option<&str> {
    match principal.strip_prefix(SERVICE_PREFIX) {
        Some(id) => id.contains('/').then(|| prefix_of(id)),
        None => prefix_of_job(principal.strip_prefix(JOB_PREFIX)?),
    }
}
