//! Reads what agents report about a task.

use prost::Message;
use protocol::v1;
use scheduler_core::model::Spec;
use statemachine::task::Task;
use task_checks::Report;

/// Decodes the latest status that a task's agent sent.
pub fn agent_status(task: &Task) -> v1::TaskStatus {
    let payload = task.statuses.iter().rev().map(|it| &it.payload).find(|it| !it.is_empty());
    payload.and_then(|it| v1::TaskStatus::decode(&**it).ok()).unwrap_or_default()
}

/// Returns the result of each check of a task, if its agent runs a check plan.
pub fn check_report(task: &Task) -> Option<Report> {
    Report::of(&agent_status(task))
}

/// Returns whether a task has passed the readiness checks of `spec`. Without a check plan, only the first one runs.
pub fn is_ready(spec: &Spec, task: &Task) -> bool {
    let status = agent_status(task);
    let Some(first) = spec.template.containers.iter().find_map(|it| it.readiness_checks.first())
    else {
        return false;
    };
    if let Some(report) = Report::of(&status) {
        return report.is_ready();
    }
    let result = status.check_status.unwrap_or_default();
    let code = result.http.and_then(|it| it.status_code);
    code.is_some_and(|code| first.statuses.iter().any(|it| u32::from(*it) == code))
        || result.tcp.is_some_and(|it| it.succeeded())
}

/// Returns the digest that the tag of a task's image resolved to, if the update reports it.
pub fn image_digest(status: &statemachine::Status) -> Option<std::sync::Arc<str>> {
    let status = v1::TaskStatus::decode(&*status.payload).ok()?;
    task_checks::image_digest(&status).map(Into::into)
}

/// Returns the position of the index that a task slot's terminal update is about.
pub fn slot_position(status: &statemachine::Status) -> Option<u32> {
    let labels = v1::TaskStatus::decode(&*status.payload).ok()?.labels?.labels;
    labels.iter().find(|it| it.key == task_slots::LABEL)?.value().parse().ok()
}
