//! Tests of the fallbacks for older kernels, whose missing system calls a seccomp filter emulates. Requires root,
//! busybox-static and Python.

use std::fs;
use std::path::Path;
use std::time::Duration;

use protocol::v1::TaskState::{TaskKilled, TaskRunning};
use serde_json::json;

use crate::support::busybox::{self, BUSYBOX};
use crate::support::containers::in_container;
use crate::support::outcome::{launch_error, output_of};
use crate::support::{AgentProcess, FakeMaster, connected, poll, task};

/// The first missing system call of Linux 4.18, of that with a backported mount API, and of Linux 5.4.
const LINUX_4_18: u32 = 424;
const BACKPORTED: u32 = 434;
const LINUX_5_4: u32 = 436;

async fn on_old_kernel(
    first_missing: u32,
    work: &Path,
    flags: &[&str],
) -> (FakeMaster, AgentProcess) {
    let (master, mut agent) = connected(work, flags).await;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/support/old_kernel.py");
    agent.restart_by(&format!(r#"exec python3 "$0" {first_missing} "$@""#), &script);
    master.wait_connected(2).await;
    (master, agent)
}

/// Runs a task until its command check passes, and kills it.
async fn check_and_kill(master: &FakeMaster, container: &serde_json::Value) {
    let mut checked = in_container(task("checked", "exec busybox sleep 1000"), container);
    let check = json!({ "type": "COMMAND", "delay_seconds": 0, "command": { "value": "busybox pidof busybox" } });
    checked.health_check = protocol::json::from_slice(check.to_string().as_bytes()).ok();
    master.launch(checked).await;
    let healthy = master.wait_for("a health check", |it| {
        it.statuses("checked").into_iter().find(protocol::v1::TaskStatus::healthy)
    });
    assert_eq!(healthy.await.state(), TaskRunning);
    master.kill("checked", Some(Duration::ZERO)).await;
    master.wait_state("checked", TaskKilled).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn linux_4_18_runs_commands_and_explains_why_it_has_no_images() {
    if !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let flags =
        ["--containerizers=docker,mesos", "--isolation=namespaces/pid", "--docker_registry=/none"];
    let (master, _agent) = on_old_kernel(LINUX_4_18, work.path(), &flags).await;
    assert_eq!(
        output_of(&master, work.path(), task("plain", "cat /proc/1/comm")).await,
        "mesolith\n"
    );
    check_and_kill(&master, &json!({ "type": "MESOS" })).await;
    let error =
        launch_error(&master, in_container(task("image", "true"), &busybox::image("a"))).await;
    assert!(error.contains("lacks the mount API of Linux 5.2"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listed_isolator_that_the_kernel_cannot_support_prevents_startup() {
    if !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (_master, mut agent) = connected(work.path(), &["--isolation=filesystem/linux"]).await;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/support/old_kernel.py");
    let log = files.path().join("log");
    let start = format!(r#"exec python3 "$0" {LINUX_4_18} "$@" 2> {}"#, log.display());
    agent.restart_by(&start, &script);
    poll("the agent's exit", || agent.has_ended().then_some(()));
    let error = fs::read_to_string(log).expect("a log");
    assert!(error.contains("lacks the mount API of Linux 5.2"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_containers_are_confined_without_mount_setattr() {
    if !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    for first_missing in [BACKPORTED, LINUX_5_4] {
        let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        busybox::save(&files.path().join("tiny:1.tar"), |_| ());
        fs::write(files.path().join("word"), "visible\n").expect("written");
        let registry = format!("--docker_registry={}", files.path().display());
        let (master, _agent) = on_old_kernel(
            first_missing,
            work.path(),
            &["--containerizers=docker,mesos", &registry],
        )
        .await;
        let container = json!({
            "type": "DOCKER",
            "docker": { "image": "tiny:1", "parameters": [{ "key": "read-only", "value": "true" }] },
            "volumes": [{ "host_path": files.path(), "container_path": "/data", "mode": "RO" }],
        });
        let script = "busybox cat /data/word; for file in /data/new /new /proc/sys/kernel/hostname $MESOS_SANDBOX/new; \
                      do (echo a > $file) && echo $file; done";
        let output =
            output_of(&master, work.path(), in_container(task("t", script), &container)).await;
        assert_eq!(output, "visible\n/mnt/mesos/sandbox/new\n");
        check_and_kill(&master, &container).await;
    }
}
