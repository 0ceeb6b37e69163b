//! Tests of tasks that reuse the resources of a container that is still being cleaned up.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use protocol::v1;
use protocol::v1::TaskState::{TaskFinished, TaskRunning, TaskStarting};
use serde_json::json;

use crate::gpus::{Fakes, with_gpus};
use crate::support::cgroups::is_available;
use crate::support::containers::in_container;
use crate::support::networks::{self, Bridge, network};
use crate::support::outcome::wait_terminal;
use crate::support::{FakeMaster, connected, free_port, poll, task};

/// An isolator with one tape, whose cleanup blocks until the test allows it. It polls slowly because dozens wait at
/// once.
const SLOW: &str = r#"#!/bin/sh
read -r input
cd "${0%/*}"
case "$1 $input" in
"prepare "*'wants the tape'*) mkdir tape ;;
"cleanup "*) touch waits.$$; until [ -e go ] || [ ! -e "$0" ]; do sleep 2; done; rm -rf tape ;;
esac
"#;
/// The number of containers that the agent removes concurrently.
const REMOVALS: usize = 32;

/// Returns an `--isolation` flag with `isolators` and the slow isolator.
fn with_slow(directory: &Path, isolators: &str) -> String {
    let program = directory.join("slow");
    fs::write(&program, SLOW).expect("written");
    fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).expect("changed");
    format!("--isolation={isolators}{}", program.display())
}

/// Launches a task in a group while cleanup is blocked, and checks that it finishes.
async fn check(master: &FakeMaster, directory: &Path, next: v1::TaskInfo) {
    master.launch_group("pod", vec![next]).await;
    master.wait_state("next", TaskStarting).await;
    fs::write(directory.join("go"), "").expect("written");
    let status = wait_terminal(master, "next").await;
    assert_eq!(status.state(), TaskFinished, "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_launch_waits_for_the_cleanup_of_an_external_isolator() {
    let [work, directory] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let (master, _agent) = connected(work.path(), &[&with_slow(directory.path(), "")]).await;
    master.launch(task("first", ": wants the tape")).await;
    master.wait_state("first", TaskFinished).await;
    check(&master, directory.path(), task("next", ": wants the tape")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gpu_is_free_once_its_task_is_reported_terminal() {
    if !is_available() {
        return;
    }
    let _fakes = Fakes::make([94, 95]);
    let [work, directory] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let isolation = with_slow(directory.path(), "cgroups/devices,gpu/nvidia,");
    let (master, _agent) =
        connected(work.path(), &[&isolation, "--nvidia_gpu_devices=94,95"]).await;
    master.launch(with_gpus(task("first", "exec sleep 1000"), 2.0)).await;
    let others: Vec<_> = (0..REMOVALS).map(|number| format!("other-{number}")).collect();
    for id in &others {
        master.launch(task(id, "exec sleep 1000")).await;
    }
    for id in others.iter().map(String::as_str).chain(["first"]) {
        master.wait_state(id, TaskRunning).await;
    }
    // Their cleanups occupy all removal slots.
    for id in &others {
        master.kill(id, None).await;
    }
    poll("removals that wait", || {
        (fs::read_dir(&directory).ok()?.count() > REMOVALS).then_some(())
    });
    master.kill("first", None).await;
    wait_terminal(&master, "first").await;
    check(&master, directory.path(), with_gpus(task("next", ": < /dev/nvidia94"), 2.0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_is_mapped_again_after_the_plugins_release_it() {
    if !networks::is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bridge = Bridge::new();
    let (master, mut agent) = bridge.connected(work.path()).await;
    let port = u64::from(free_port());
    let mapped =
        network(&json!({ "port_mappings": [{ "host_port": port, "container_port": 80 }] }));
    let with_port = |id| {
        let mut task = in_container(task(id, "exec sleep 1000"), &mapped);
        task.resources.push(v1::Resource::ranges("ports", &[(port, port)]));
        task
    };
    master.launch(with_port("first")).await;
    master.wait_state("first", TaskRunning).await;
    // The restarted agent must recover the mapping.
    agent.restart();
    master.wait_connected(2).await;
    for (before, id) in [("first", "second"), ("second", "third")] {
        master.launch(with_port(id)).await;
        master.kill(before, None).await;
        master.wait_state(id, TaskRunning).await;
        assert_eq!(fs::read_dir(work.path().join("networks")).expect("listed").count(), 1);
    }
    master.kill("third", None).await;
    poll("the last address", || (bridge.taken() == 0).then_some(()));
}
