//! The launch message of a confined custom executor. It is in a label, because `data` belongs to the executor.

use protocol::v1::{ExecutorInfo, TaskInfo};

use crate::LaunchMessage;
use crate::mesos::{label, value_of};

const LABEL: &str = "mesolith.launch";
/// Starts the name under which an executor requests its secrets. No task id has a slash.
pub const REQUESTER_PREFIX: &str = "executor/";

/// Returns whether an executor has a launch message, valid or not.
pub fn has_message(executor: &ExecutorInfo) -> bool {
    value_of(executor.labels.as_ref(), LABEL).is_some()
}

/// Gives an executor the command, container and message of a task that has the typed form.
pub fn attach(rendered: TaskInfo, executor: &mut ExecutorInfo) {
    let message = String::from_utf8_lossy(rendered.data()).into_owned();
    executor.labels.get_or_insert_default().labels.push(label(LABEL, message));
    (executor.command, executor.container) = (rendered.command, rendered.container);
}

/// Reads an executor's message, if it has a valid one.
pub fn message(executor: &ExecutorInfo) -> Option<LaunchMessage> {
    let data = Some(value_of(executor.labels.as_ref(), LABEL)?.to_owned().into());
    LaunchMessage::of(&TaskInfo { data, ..TaskInfo::default() }, None)
        .ok()
        .filter(|own| own.is_confined)
}
