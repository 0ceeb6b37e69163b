//! Reads what agents report about a task.

use prost::Message;
use protocol::v1;
use scheduler_core::model::{RunningImage, Spec};
use statemachine::Time;
use statemachine::task::Task;
use task_checks::Report;
use task_launch::{LaunchMessage, TaskReport};

/// Decodes the latest status that a task's agent sent.
pub fn agent_status(task: &Task) -> v1::TaskStatus {
    let payload = task.statuses.iter().rev().map(|it| &it.payload).find(|it| !it.is_empty());
    payload.and_then(|it| v1::TaskStatus::decode(&**it).ok()).unwrap_or_default()
}

/// Returns the result of each check of a task, if its agent runs a check plan.
pub fn check_report(task: &Task) -> Option<Report> {
    TaskReport::of(&agent_status(task)).checks
}

/// Returns whether a task has passed the readiness checks of `spec`. Without a check plan, only the first one runs.
pub fn is_ready(spec: &Spec, task: &Task) -> bool {
    let status = agent_status(task);
    let Some(first) = spec.template.containers.iter().find_map(|it| it.readiness_checks.first())
    else {
        return false;
    };
    if let Some(report) = TaskReport::of(&status).checks {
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
    TaskReport::of(&status).image_digest.map(Into::into)
}

/// Returns the image of a service's task. Its digest is in the launch, `info`, or else in an update.
pub fn running_image(task: &Task, info: &v1::TaskInfo) -> Option<RunningImage> {
    let revision = Time(LaunchMessage::of(info, None).ok()?.revision?);
    let container = info.container.as_ref()?;
    let name = match &container.docker {
        Some(docker) => &docker.image,
        None => &container.mesos.as_ref()?.image.as_ref()?.docker.as_ref()?.name,
    };
    let digest = match name.rsplit_once('@') {
        Some((_, digest)) => digest.into(),
        None => task.statuses.iter().rev().find_map(|status| image_digest(status))?,
    };
    Some(RunningImage { revision, digest })
}

/// Describes the uploaded edits that a task's volumes have not received.
pub fn skipped_edits(task: &Task) -> Option<task_launch::SkippedEdits> {
    let mut statuses =
        task.statuses.iter().filter_map(|it| v1::TaskStatus::decode(&*it.payload).ok());
    statuses.find_map(|status| TaskReport::of(&status).into_skipped_edits())
}

/// Returns whether a terminal update reports that its task has changed nothing in its writable mounts.
pub fn is_data_unchanged(status: &statemachine::Status) -> bool {
    v1::TaskStatus::decode(&*status.payload).is_ok_and(|own| TaskReport::of(&own).is_data_unchanged)
}

/// Returns the position of the index that a task slot's terminal update is about.
pub fn slot_position(status: &statemachine::Status) -> Option<u32> {
    TaskReport::of(&v1::TaskStatus::decode(&*status.payload).ok()?).slot_position
}

/// Returns what an update reports about the replica of its task.
pub fn replica_status(status: &statemachine::Status) -> Option<task_launch::ReplicaStatus> {
    TaskReport::of(&v1::TaskStatus::decode(&*status.payload).ok()?).replica
}

/// Returns the exit code and usage in the terminal update of a job's task.
pub fn accounting(status: &statemachine::Status) -> Option<task_slots::Accounting> {
    TaskReport::of(&v1::TaskStatus::decode(&*status.payload).ok()?).accounting
}
