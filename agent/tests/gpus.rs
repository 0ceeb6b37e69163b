//! Tests of GPU isolation, with other devices standing in for GPUs. Requires root.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::time::Duration;

use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskKilled, TaskRunning};
use serde_json::{Value, json};

use crate::support;
use crate::support::busybox::{BUSYBOX, image, save};
use crate::support::cgroups::is_available;
use crate::support::containers::{in_container, output};
use crate::support::http::get;
use crate::support::outcome::output_of;
use crate::support::{AgentProcess, FakeMaster, connected, poll, task};

/// Devices that containers cannot open, except under their GPU names.
const DEVICES: [&str; 2] = ["/dev/kmsg", "/dev/cpu_dma_latency"];

/// Fake GPU device nodes, removed on drop. Their numbers are higher than any real GPU's.
pub(crate) struct Fakes([u32; 2]);

impl Fakes {
    pub(crate) fn make(numbers: [u32; 2]) -> Self {
        for (number, device) in numbers.iter().zip(DEVICES) {
            let path = format!("/dev/nvidia{number}");
            let copied = std::process::Command::new("cp").args(["-a", device, &path]).status();
            assert!(copied.expect("cp").success());
        }
        Self(numbers)
    }
}

impl Drop for Fakes {
    fn drop(&mut self) {
        for number in self.0 {
            let _ = fs::remove_file(format!("/dev/nvidia{number}"));
        }
    }
}

pub(crate) fn with_gpus(mut task: v1::TaskInfo, gpus: f64) -> v1::TaskInfo {
    task.resources.push(v1::Resource::scalar("gpus", gpus));
    task
}

/// Script that lists the GPUs it can open.
const LIST_GPUS: &str =
    "for gpu in /dev/nvidia9[01]; do (: < $gpu) 2>/dev/null && echo $gpu; done; echo end; ";

fn visible_gpus(work: &Path, id: &str) -> Vec<String> {
    let text = poll("its output", || output(work, id).strip_suffix("end\n").map(str::to_owned));
    text.lines().map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn gpus_are_allocated_exclusively() {
    if !is_available() || !support::containers::can_create_namespaces() {
        return;
    }
    let _fakes = Fakes::make([90, 91]);
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let registry = format!("--docker_registry={}", images.path().display());
    let flags = [
        "--isolation=cgroups/all,gpu/nvidia,filesystem/linux",
        "--nvidia_gpu_devices=90,91",
        &registry,
    ];
    let mut agent = AgentProcess::start_with(&master, work.path(), &flags);
    master.wait_connected(1).await;
    let state: Value = serde_json::from_slice(&get(agent.port, "/state").body).expect("JSON");
    assert_eq!(state["resources"]["gpus"], 2.0);
    master.launch(task("none", LIST_GPUS)).await;
    master.wait_state("none", TaskFinished).await;
    assert!(visible_gpus(work.path(), "none").is_empty());
    let keeps = format!("{LIST_GPUS} exec sleep 1000");
    master.launch(with_gpus(task("one", &keeps), 1.0)).await;
    master.wait_state("one", TaskRunning).await;
    let first = visible_gpus(work.path(), "one");
    assert_eq!(first.len(), 1, "{first:?}");
    agent.restart();
    master.wait_connected(2).await;
    if crate::support::busybox::is_available(&[BUSYBOX]) {
        save(&images.path().join("tiny:1.tar"), |_| ());
        let other = with_gpus(task("other", LIST_GPUS), 1.0);
        master.launch(in_container(other, &image("tiny:1"))).await;
        master.wait_state("other", TaskFinished).await;
        let other = visible_gpus(work.path(), "other");
        assert!(other.len() == 1 && other != first, "{other:?} beside {first:?}");
    }
    master.launch(with_gpus(task("many", LIST_GPUS), 2.0)).await;
    let status = master.wait_state("many", TaskFailed).await;
    assert!(status.message().contains("2 more GPUs are required, but 1 are free"), "{status:?}");
    master.kill("one", Some(Duration::ZERO)).await;
    master.wait_state("one", TaskKilled).await;
    master.launch(with_gpus(task("both", LIST_GPUS), 2.0)).await;
    master.wait_state("both", TaskFinished).await;
    assert_eq!(visible_gpus(work.path(), "both").len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_keeps_its_open_gpu_when_a_sibling_terminates() {
    if !is_available() {
        return;
    }
    let _fakes = Fakes::make([92, 93]);
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let flags = ["--isolation=cgroups/devices,gpu/nvidia", "--nvidia_gpu_devices=92,93"];
    let _agent = AgentProcess::start_with(&master, work.path(), &flags);
    master.wait_connected(1).await;
    let uses = work.path().join("uses");
    // Succeeds if access to the other GPU is revoked and access to its own remains.
    let stays = format!(
        "exec 3< /dev/nvidia93; echo > {}; \
         while (: < /dev/nvidia92) 2> /dev/null; do sleep 0.1; done; : < /dev/nvidia93",
        uses.display()
    );
    for (id, script) in [("ends", "exec sleep 1000"), ("stays", &stays)] {
        master.launch_group("pod", vec![with_gpus(task(id, script), 1.0)]).await;
        master.wait_state(id, TaskRunning).await;
    }
    poll("a GPU in use", || uses.exists().then_some(()));
    master.kill("ends", Some(Duration::ZERO)).await;
    master.wait_state("stays", TaskFinished).await;
}

/// The host is headless: its GPU has no device node until `nvidia-smi` has run. `ldconfig` lists a symlink, whose
/// target an upgrade replaces.
#[tokio::test(flavor = "multi_thread")]
async fn images_get_the_driver_of_a_headless_host() {
    if !is_available() || !support::busybox::is_available(&[BUSYBOX]) {
        return;
    }
    let _fakes = Fakes::make([96, 97]);
    let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    save(&files.path().join("tiny:1.tar"), |_| ());
    let library = files.path().join("libcuda.so.1");
    fs::write(files.path().join("libcuda.so.550"), "cuda\n").expect("written");
    symlink("libcuda.so.550", &library).expect("a symlink");
    for (name, script) in [
        ("ldconfig", format!("echo 'libcuda.so.1 (libc6,x86-64) => {}'", library.display())),
        ("nvidia-smi", format!("cp -a {} /dev/nvidia97", DEVICES[1])),
    ] {
        let program = files.path().join(name);
        fs::write(&program, format!("#!/bin/sh\n{script}\n")).expect("written");
        fs::set_permissions(&program, Permissions::from_mode(0o755)).expect("changed");
    }
    let registry = format!("--docker_registry={}", files.path().display());
    let flags = [
        "--isolation=cgroups/devices,gpu/nvidia,filesystem/linux",
        "--nvidia_gpu_devices=97",
        &registry,
    ];
    let (master, mut agent) = connected(work.path(), &flags).await;
    fs::remove_file("/dev/nvidia97").expect("removed");
    agent.restart_by(r#"export PATH="$0:$PATH"; exec "$@""#, files.path());
    master.wait_connected(2).await;
    let script = ": < /dev/nvidia97 && busybox cat ${LD_LIBRARY_PATH##*:}/libcuda.so.1";
    let parameters =
        json!([{ "key": "runtime", "value": "nvidia" }, { "key": "gpus", "value": "all" }]);
    let docker =
        json!({ "type": "DOCKER", "docker": { "image": "tiny:1", "parameters": parameters } });
    for (id, container) in [("docker", docker), ("mesos", image("tiny:1"))] {
        let cuda = in_container(with_gpus(task(id, script), 1.0), &container);
        assert_eq!(output_of(&master, work.path(), cuda).await, "cuda\n", "{id}");
    }
    fs::write(files.path().join("libcuda.so.580"), "upgraded\n").expect("written");
    for old in [&library, &files.path().join("libcuda.so.550")] {
        fs::remove_file(old).expect("removed");
    }
    symlink("libcuda.so.580", &library).expect("a symlink");
    let cuda = in_container(with_gpus(task("upgraded", script), 1.0), &image("tiny:1"));
    assert_eq!(output_of(&master, work.path(), cuda).await, "upgraded\n");
}
