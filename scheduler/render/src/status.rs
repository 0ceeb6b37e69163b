//! Reads what agents report about a task.

use prost::Message;
use protocol::v1;
use scheduler_core::model::Spec;
use statemachine::task::Task;

/// Decodes the latest status that a task's agent sent.
pub fn agent_status(task: &Task) -> v1::TaskStatus {
    let payload = task.statuses.iter().rev().map(|it| &it.payload).find(|it| !it.is_empty());
    payload.and_then(|it| v1::TaskStatus::decode(&**it).ok()).unwrap_or_default()
}

/// Returns whether a task's latest check result passes the readiness check of `spec`.
pub fn is_ready(spec: &Spec, task: &Task) -> bool {
    let code = agent_status(task).check_status.and_then(|it| it.http?.status_code);
    let check = spec.template.containers.iter().find_map(|it| it.readiness_checks.first());
    code.zip(check).is_some_and(|(code, it)| it.statuses.iter().any(|it| u32::from(*it) == code))
}

/// Returns the digest that the tag of a task's image resolved to, if the update reports it.
pub fn image_digest(status: &statemachine::Status) -> Option<std::sync::Arc<str>> {
    let status = v1::TaskStatus::decode(&*status.payload).ok()?;
    task_checks::image_digest(&status).map(Into::into)
}
