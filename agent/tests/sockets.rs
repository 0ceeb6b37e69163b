//! Tests of executors that connect over the Unix socket. Requires root, busybox-static and python3.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use protocol::v1;
use protocol::v1::TaskState::{TaskKilled, TaskRunning};
use serde_json::{Value, json};

use crate::support::busybox::{BUSYBOX, image, is_available, save};
use crate::support::executor::custom;
use crate::support::{AgentProcess, connected};

const PYTHON: &str = "/usr/bin/python3";
const EXECUTOR: &str = include_str!("support/executor.py");

/// Builds a task with its own Python executor in the given container.
fn task_in(id: &str, container: &Value) -> v1::TaskInfo {
    let mut task = custom(id, "");
    let executor = task.executor.as_mut().expect("an executor");
    executor.executor_id = id.into();
    executor.command = Some(v1::CommandInfo {
        shell: Some(false),
        value: Some(PYTHON.to_owned()),
        arguments: ["python3", "-c", EXECUTOR].map(str::to_owned).to_vec(),
        ..Default::default()
    });
    let container = protocol::json::from_slice(container.to_string().as_bytes());
    executor.container = Some(container.expect("a container"));
    task
}

#[tokio::test(flavor = "multi_thread")]
async fn executors_reconnect_over_the_domain_socket() {
    if !is_available(&[BUSYBOX, PYTHON]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let isolation = "--isolation=filesystem/linux,volume/host_path";
    let on = "--http_executor_domain_sockets";
    let (master, mut agent) = connected(work.path(), &[isolation, on, &registry]).await;
    let volume = |path| json!({ "mode": "RO", "container_path": path, "host_path": path });
    let mut with_image = image("tiny:1");
    with_image["type"] = json!("MESOS");
    with_image["volumes"] = json!([volume("/usr"), volume("/lib"), volume("/lib64")]);
    for (id, container) in [("plain", json!({ "type": "MESOS" })), ("image", with_image)] {
        master.launch(task_in(id, &container)).await;
        master.wait_state(id, TaskRunning).await;
    }
    agent.restart();
    master.wait_connected(2).await;
    for id in ["plain", "image"] {
        master.kill(id, None).await;
        master.wait_state(id, TaskKilled).await;
    }

    let socket = work.path().join("socket/agent.sock");
    let mut stream = UnixStream::connect(&socket).expect("connected");
    let request = b"GET /state HTTP/1.1\r\nHost: agent\r\nConnection: close\r\n\r\n";
    stream.write_all(request).expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    assert!(response.starts_with("HTTP/1.1 403 "), "it is for executors: {response}");
    let other = tempfile::tempdir().expect("a temporary directory");
    let location = format!("--domain_socket_location={}", socket.display());
    let failure = AgentProcess::failure(&master, other.path(), &[on, &location]);
    assert!(failure.contains("another agent is listening on the socket"), "{failure}");
}
