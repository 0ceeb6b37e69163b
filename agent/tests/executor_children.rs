//! Tests of containers that clients launch directly in a default executor's container.

use std::fs;
use std::path::Path;

use protocol::v1::TaskState::{TaskKilled, TaskRunning};
use serde_json::json;

use crate::support::containers::{can_create_namespaces, sandbox};
use crate::support::session::{Input, Output, call, wait, with_limits};
use crate::support::{FakeMaster, cgroups, connected, poll, task};

/// Launches a group of one task on the executor `pod`. Returns the container ids of the executor and the task.
async fn launch_pod(master: &FakeMaster, task_id: &str) -> (String, String) {
    master.launch_group("pod", vec![task(task_id, "exec sleep 1000")]).await;
    let status = master.wait_state(task_id, TaskRunning).await;
    let id = status.container_status.and_then(|it| it.container_id).expect("a container");
    (id.parent.expect("a parent").value, id.value)
}

fn launch(port: u16, path: &[&str], script: &str) -> u16 {
    call(port, "LAUNCH_NESTED_CONTAINER", path, json!({ "command": { "value": script } })).status
}

fn wait_for_exit(pid: &str) {
    poll("process exit", || (!Path::new("/proc").join(pid.trim()).exists()).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_is_launched_awaited_and_removed() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    let (pod, _) = launch_pod(&master, "t").await;
    let (path, own) = ([&pod, "a"], sandbox(work.path(), "pod").join("containers/a"));
    for kind in ["LAUNCH_CONTAINER", "LAUNCH_NESTED_CONTAINER"] {
        let command = json!({ "command": { "value": "echo hi; exit 3" } });
        let response = call(agent.port, kind, &path, command);
        assert_eq!(response.status, 200, "{}", response.text());
        assert_eq!(wait(agent.port, &path), Some(3 << 8));
        assert_eq!(fs::read_to_string(own.join("stdout")).expect("output"), "hi\n");
        assert_eq!(launch(agent.port, &path, "true"), 202);
        assert_eq!(call(agent.port, "REMOVE_CONTAINER", &path, json!({})).status, 200);
        assert!(!own.exists());
    }
    assert!(!master.received.lock().expect("a lock").has_ended("t"), "the task is unaffected");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_survives_an_agent_restart_and_terminates_with_the_executor() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let (pod, _) = launch_pod(&master, "t").await;
    assert_eq!(launch(agent.port, &[&pod, "a"], "echo $$; exec sleep 1000"), 200);
    let stdout = sandbox(work.path(), "pod").join("containers/a/stdout");
    let pid = poll("pid", || fs::read_to_string(&stdout).ok().filter(|it| it.ends_with('\n')));
    agent.restart();
    master.wait_connected(2).await;
    assert_eq!(
        Output::of_user(agent.port, &[&pod, "a", "b"], "root", "cat stdout").trim(),
        pid.trim()
    );
    master.kill("t", None).await;
    wait_for_exit(&pid);
    let runtime_entries = || fs::read_dir(work.path().join("run")).expect("listed").count();
    poll("cleanup", || (runtime_entries() == 0).then_some(()));
    poll("executor exit", || (launch(agent.port, &[&pod, "c"], "true") == 404).then_some(()));
    assert!(stdout.exists(), "the sandbox is kept for garbage collection");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_is_interactive_and_terminates_with_its_connection() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    let (pod, _) = launch_pod(&master, "t").await;
    for (name, has_terminal) in [("pipes", false), ("tty", true)] {
        let script = "read word; echo got $word; exec sleep 1000";
        let mut session = Output::session(agent.port, &[&pod, name], script, has_terminal);
        assert_eq!(session.status, 200);
        let mut input = Input::open(agent.port, &[&pod, name]);
        input.write("hello\n");
        session.expect("got hello");
        drop(session);
        assert_eq!(wait(agent.port, &[&pod, name]), Some(9));
    }
    let with_uri = json!({ "command": { "value": "true", "uris": [{ "value": "/bin/true" }] } });
    let response = call(agent.port, "LAUNCH_NESTED_CONTAINER_SESSION", &[&pod, "uri"], with_uri);
    assert!(response.text().contains("a session cannot have its own URIs"), "{}", response.text());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_id_and_sandbox_of_a_task_cannot_be_reused() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    launch_pod(&master, "stays").await;
    let (pod, own) = launch_pod(&master, "t").await;
    assert_eq!(launch(agent.port, &[&pod, &own], "true"), 202);
    master.kill("t", None).await;
    master.wait_state("t", TaskKilled).await;
    agent.restart();
    master.wait_connected(2).await;
    assert_eq!(launch(agent.port, &[&pod, &own], "true"), 400);
    assert!(sandbox(work.path(), "pod").join("tasks/t/stdout").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_share_the_cgroup_and_ipc_namespace_of_the_executor() {
    if !can_create_namespaces() || !cgroups::is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--isolation=cgroups/all,filesystem/linux,namespaces/ipc,namespaces/pid"];
    let (master, agent) = connected(work.path(), &flags).await;
    let (pod, own) = launch_pod(&master, "t").await;
    Output::of_user(agent.port, &[&pod, &own, "writer"], "root", "echo shared > /dev/shm/file");
    let script = "cat /dev/shm/file; exec sleep 1000";
    let mut session = Output::session(agent.port, &[&pod, "reader"], script, true);
    session.expect("shared");
    assert!(memory_cgroup(&pod, "reader").contains(&pod));
    let limited = with_limits("exec sleep 1000");
    let response = call(agent.port, "LAUNCH_CONTAINER", &[&pod, "own"], limited);
    assert_eq!(response.status, 200, "{}", response.text());
    assert!(memory_cgroup(&pod, "own").ends_with(&format!("{pod}/own")));
}

/// Returns the memory cgroup, as the host sees it, of the `sleep` process in a nested container.
fn memory_cgroup(pod: &str, name: &str) -> String {
    let sandbox = format!("{pod}/containers/{name}");
    let groups = poll("process", || {
        let mut processes = fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path());
        let process = processes.find(|it| {
            it.join("cwd").read_link().is_ok_and(|cwd| cwd.ends_with(&sandbox))
                && fs::read_to_string(it.join("comm")).is_ok_and(|comm| comm.trim() == "sleep")
        })?;
        fs::read_to_string(process.join("cgroup")).ok()
    });
    let memory = groups.lines().find(|it| it.contains(":memory:") || it.starts_with("0::"));
    memory.expect("a memory cgroup").to_owned()
}
