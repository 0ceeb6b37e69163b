//! Runs a task to a terminal state and returns the outcome.

use std::path::Path;

use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished};
use serde_json::Value;

use super::containers::{in_container, output};
use super::{FakeMaster, task};

/// Builds a task that runs the image's default command.
pub(crate) fn of_image(id: &str, container: &Value) -> v1::TaskInfo {
    let mut task = task(id, "");
    task.command = Some(v1::CommandInfo { shell: Some(false), ..Default::default() });
    in_container(task, container)
}

/// Builds a task that fetches `uri` and runs a script.
pub(crate) fn with_uri(id: &str, script: &str, uri: &str) -> v1::TaskInfo {
    let mut task = task(id, script);
    let uri = v1::command_info::Uri { value: uri.to_owned(), ..Default::default() };
    task.command.as_mut().expect("a command").uris = vec![uri];
    task
}

/// Waits for the terminal update of a task.
pub(crate) async fn wait_terminal(master: &FakeMaster, id: &str) -> v1::TaskStatus {
    let last = |received: &super::Received| received.statuses(id).pop();
    let ended = |received: &_| last(received).filter(|status| status.state().is_terminal());
    master.wait_for(&format!("end of {id}"), ended).await
}

/// Runs a task that must finish and returns its output.
pub(crate) async fn output_of(master: &FakeMaster, work: &Path, task: v1::TaskInfo) -> String {
    let id = task.task_id.value.clone();
    master.launch(task).await;
    let status = wait_terminal(master, &id).await;
    assert_eq!(status.state(), TaskFinished, "{id}: {}", status.message());
    output(work, &id)
}

/// Launches a task whose container must fail to start, and returns the message.
pub(crate) async fn launch_error(master: &FakeMaster, task: v1::TaskInfo) -> String {
    let id = task.task_id.value.clone();
    master.launch(task).await;
    let status = wait_terminal(master, &id).await;
    let expected = (TaskFailed, v1::task_status::Reason::ContainerLaunchFailed);
    assert_eq!((status.state(), status.reason()), expected, "{id}: {}", status.message());
    status.message().to_owned()
}
