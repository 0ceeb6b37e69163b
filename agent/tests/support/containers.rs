//! Builds tasks with container settings and inspects their results.

use std::path::{Path, PathBuf};

use protocol::v1;
use serde_json::{Value, json};

use super::AgentProcess;
use super::http::post;

/// Returns whether the test can create namespaces. Reports a skip otherwise.
pub(crate) fn can_create_namespaces() -> bool {
    let can = nix::unistd::geteuid().is_root();
    if !can {
        super::skip("requires root");
    }
    can
}

/// Sets a task's `ContainerInfo` from JSON.
pub(crate) fn in_container(mut task: v1::TaskInfo, container: &Value) -> v1::TaskInfo {
    let mut merged = json!({ "type": "MESOS" });
    merged
        .as_object_mut()
        .expect("an object")
        .extend(container.as_object().expect("an object").clone());
    let container = protocol::json::from_slice(merged.to_string().as_bytes());
    task.container = Some(container.expect("a container"));
    task
}

pub(crate) fn sandbox(work: &Path, id: &str) -> PathBuf {
    work.join("slaves/cluster-S0/frameworks/F-0001/executors").join(id).join("runs/latest")
}

/// Reads a task's standard output.
pub(crate) fn output(work: &Path, id: &str) -> String {
    std::fs::read_to_string(sandbox(work, id).join("stdout")).expect("output")
}

/// Returns the resource statistics of an executor's container.
pub(crate) fn statistics(agent: &AgentProcess, executor: &str) -> Value {
    let body = post(agent.port, "/api/v1", &json!({ "type": "GET_CONTAINERS" })).json();
    let containers = body["get_containers"]["containers"].as_array().cloned().unwrap_or_default();
    let of = |container: &Value| container["executor_id"]["value"] == executor;
    let found = containers.into_iter().find(of).expect("the container is listed");
    found["resource_statistics"].clone()
}
