//! Tests of XFS project quotas. Requires root, mkfs.xfs and kernel support; `tests/unified/run` provides such a kernel.

use std::fs::{self, read_to_string};
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::mount::{MntFlags, umount2};
use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskRunning};
use protocol::v1::task_status::Reason;
use serde_json::{Value, json};

use crate::executor_volumes::volume;
use crate::support;
use crate::support::busybox::{BUSYBOX, image, save};
use crate::support::containers::{in_container, sandbox, statistics};
use crate::support::disk::sized;
use crate::support::executor::custom;
use crate::support::{AgentProcess, FakeMaster, poll};

const MEBIBYTE: u64 = 1 << 20;
/// The smallest size that mkfs.xfs accepts.
const DISK_BYTES: u64 = 512 * MEBIBYTE;
const FULL: &str = "No space left on device";
const BEGIN: &str = "echo begin >&2";
const END: &str = "echo over >&2; exec sleep 1000";

/// A loop-mounted XFS, unmounted on drop.
struct Disk {
    mount_point: PathBuf,
    _directory: tempfile::TempDir,
}

impl Disk {
    /// Creates the filesystem, or reports a skip.
    fn new() -> Option<Self> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (file, mount_point) = (directory.path().join("disk"), directory.path().join("mounted"));
        fs::create_dir(&mount_point).expect("created");
        let sized = fs::File::create(&file).and_then(|file| file.set_len(DISK_BYTES));
        sized.expect("a file for the disk");
        let (file, mounted) = (file.as_os_str(), mount_point.as_os_str());
        let made = run(Command::new("mkfs.xfs").arg("-q").arg(file));
        let options = "loop,prjquota";
        let mount = || run(Command::new("mount").args(["-o", options]).args([file, mounted]));
        match made.and_then(|()| mount()) {
            Ok(()) => Some(Self { mount_point, _directory: directory }),
            Err(error) => {
                support::skip(format!("requires XFS with project quotas: {error}"));
                None
            }
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(&self.mount_point, MntFlags::MNT_DETACH);
    }
}

fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    output.status.success().then_some(()).ok_or_else(|| format!("{command:?}: {errors}"))
}

async fn connected(disk: &Disk, flags: &[&str]) -> (FakeMaster, AgentProcess) {
    let master = FakeMaster::start().await;
    let flags = [&["--enforce_container_disk_quota"], flags].concat();
    let agent = AgentProcess::start_with(&master, &disk.mount_point.join("work"), &flags);
    master.wait_connected(1).await;
    (master, agent)
}

const ISOLATION: &str = "--isolation=posix/cpu,posix/mem,disk/xfs";

/// Returns a script that tries to write `megabytes` and keeps running. It first prints a line to allocate a block for
/// its error messages.
fn fill(file: &str, megabytes: u32) -> String {
    format!("{BEGIN}; dd if=/dev/zero of={file} bs=1M count={megabytes}; {END}")
}

/// Waits until a task has tried to write and returns its standard error.
fn errors(sandbox: &Path) -> String {
    let errors = || read_to_string(sandbox.join("stderr")).ok();
    poll("a task that has written", || errors().filter(|errors| errors.ends_with("over\n")))
}

/// Asserts that usage is within a megabyte of the limit. Metadata also counts.
fn assert_full(used: &Value, megabytes: u64) {
    let (used, limit) = (used.as_u64().expect("bytes"), megabytes * MEBIBYTE);
    assert!((limit - MEBIBYTE..=limit).contains(&used), "{used} of {limit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_kernel_enforces_the_disk_quota() {
    let Some(disk) = Disk::new() else { return };
    let (master, mut agent) = connected(&disk, &[ISOLATION, "--xfs_project_range=[5-6]"]).await;
    for (id, megabytes) in [("small", 4), ("large", 8)] {
        master.launch(sized(id, f64::from(megabytes), &fill("file", 16))).await;
        master.wait_state(id, TaskRunning).await;
        let errors = errors(&sandbox(&agent.work_dir, id));
        assert!(errors.contains(FULL), "{errors}");
    }
    for start in 2..4 {
        for (id, megabytes) in [("small", 4), ("large", 8)] {
            let usage = statistics(&agent, id);
            assert_eq!(usage["disk_limit_bytes"], megabytes * MEBIBYTE, "{usage}");
            assert_full(&usage["disk_used_bytes"], megabytes);
        }
        agent.restart();
        master.wait_connected(start).await;
    }
    master.launch(sized("late", 4.0, "true")).await;
    let status = master.wait_state("late", TaskFailed).await;
    let expected = "all projects of --xfs-project-range=[5-6] are in use";
    assert!(status.message().contains(expected), "{}", status.message());
    // A file that a task has moved out of its project must not block removal of the sandbox.
    fs::remove_file(sandbox(&agent.work_dir, "small").join("file")).expect("removed");
    let moved = sandbox(&agent.work_dir, "small").join("a/b");
    // XFS frees deleted files in the background.
    poll("free space", || fs::create_dir_all(moved.join("c/d")).ok());
    run(Command::new("xfs_io").args(["-r", "-c", "chproj 77"]).arg(&moved)).expect("taken out");
    for id in ["small", "large"] {
        master.kill(id, None).await;
        master.wait_state(id, v1::TaskState::TaskKilled).await;
    }
    agent.flags.extend(["--gc_delay=0secs", "--disk_watch_interval=20ms"].map(str::to_owned));
    agent.restart();
    master.wait_connected(4).await;
    poll("removal of the sandboxes", || {
        let gone = |id: &&str| !sandbox(&agent.work_dir, id).exists();
        ["small", "large", "late"].iter().all(gone).then_some(())
    });
    for (id, megabytes) in [("again", 16.0), ("also", 4.0)] {
        master.launch(sized(id, megabytes, &fill("file", 12))).await;
        master.wait_state(id, TaskRunning).await;
        assert_eq!(errors(&sandbox(&agent.work_dir, id)).contains(FULL), id == "also");
    }
}

/// Files inherit the project from their directory, and the task owns both.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_seccomp_profile_keeps_files_in_their_project() {
    let Some(disk) = Disk::new() else { return };
    let (master, agent) = connected(&disk, &["--isolation=disk/xfs,linux/seccomp"]).await;
    let leave = "xfs_io -r -c 'chattr -P' .; touch file; xfs_io -c 'chproj 0' file";
    let unconfined = json!({ "linux_info": { "seccomp": { "unconfined": true } } });
    for (id, container, is_kept) in [("leaves", unconfined, false), ("stays", json!({}), true)] {
        let mut task = sized(id, 4.0, &format!("{leave}; {}", fill("file", 16)));
        task.command.as_mut().expect("a command").user = Some("nobody".to_owned());
        master.launch(in_container(task, &container)).await;
        master.wait_state(id, TaskRunning).await;
        let errors = errors(&sandbox(&agent.work_dir, id));
        assert_eq!(errors.contains(FULL), is_kept, "{errors}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_have_limits_of_their_own() {
    let Some(disk) = Disk::new() else { return };
    let (master, agent) = connected(&disk, &[ISOLATION]).await;
    let script = format!("dd if=/dev/zero of=own bs=1M count=2; {}", fill("data/file", 16));
    let mut task = sized("task", 4.0, &script);
    task.resources.push(volume("v", "data", "RW"));
    master.launch(task).await;
    master.wait_state("task", TaskRunning).await;
    let errors = errors(&sandbox(&agent.work_dir, "task"));
    assert_eq!(errors.matches(FULL).count(), 1, "{errors}");
    let usage = statistics(&agent, "task");
    let used = usage["disk_used_bytes"].as_u64().expect("bytes");
    assert!((2 * MEBIBYTE..3 * MEBIBYTE).contains(&used), "{usage}");
    let volume = &usage["disk_statistics"][0];
    assert_eq!(
        (&volume["persistence"]["id"], &volume["limit_bytes"]),
        (&json!("v"), &json!(8 * MEBIBYTE))
    );
    assert_full(&volume["used_bytes"], 8);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_attached_later_has_a_quota() {
    let Some(disk) = Disk::new() else { return };
    let (master, agent) = connected(&disk, &[ISOLATION]).await;
    let script = format!("until [ -L data ]; do sleep 0.1; done; {}", fill("data/file", 16));
    let mut later = custom("later", &script);
    later.resources.push(volume("v", "data", "RW"));
    for task in [custom("first", &script), later] {
        master.launch(task).await;
    }
    let errors = errors(&sandbox(&agent.work_dir, "e"));
    assert_eq!(errors.matches(FULL).count(), 1, "{errors}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_of_a_group_share_a_quota() {
    let Some(disk) = Disk::new() else { return };
    let (master, agent) = connected(&disk, &[ISOLATION]).await;
    // The executor adds 32 MB.
    let tasks = ["a", "b"].map(|id| sized(id, 4.0, &fill("file", 30)));
    master.launch_group("pod", tasks.to_vec()).await;
    let tasks = sandbox(&agent.work_dir, "pod").join("tasks");
    let errors = ["a", "b"].map(|id| errors(&tasks.join(id)));
    assert!(errors.iter().any(|errors| errors.contains(FULL)), "{errors:?}");
    let usage = statistics(&agent, "pod");
    assert_eq!(usage["disk_limit_bytes"], 40 * MEBIBYTE, "{usage}");
    assert_full(&usage["disk_used_bytes"], 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_writable_layer_counts_against_the_quota() {
    let Some(disk) = Disk::new() else { return };
    assert!(Path::new(BUSYBOX).exists(), "Debian's busybox-static is needed");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let isolation = "--isolation=filesystem/linux,disk/xfs";
    let (master, agent) = connected(&disk, &[isolation, &registry]).await;
    let script = format!("busybox mv /etc/word /word && {}", fill("/file", 16));
    let script = script.replace("dd ", "busybox dd ").replace("sleep", "busybox sleep");
    master.launch(in_container(sized("task", 8.0, &script), &image("tiny:1"))).await;
    master.wait_state("task", TaskRunning).await;
    let errors = errors(&sandbox(&agent.work_dir, "task"));
    assert!(errors.contains(FULL), "{errors}");
    assert_full(&statistics(&agent, "task")["disk_used_bytes"], 8);
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_and_network_files_count_against_the_quota() {
    let Some(disk) = Disk::new() else { return };
    let networks = format!("--network_cni_config_dir={}", disk.mount_point.display());
    let isolation = "--isolation=filesystem/linux,filesystem/strict,network/cni,disk/xfs";
    let (master, agent) = connected(&disk, &[isolation, &networks]).await;
    let alone = json!({ "network_infos": [{ "name": "none" }] });
    for (id, file) in [("tmp", "/tmp/file"), ("hosts", "/etc/hosts"), ("name", "/etc/hostname")] {
        master.launch(in_container(sized(id, 4.0, &fill(file, 16)), &alone)).await;
        master.wait_state(id, TaskRunning).await;
        let errors = errors(&sandbox(&agent.work_dir, id));
        assert!(errors.contains(FULL), "{id}: {errors}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn xfs_kill_containers_reports_the_quota() {
    let Some(disk) = Disk::new() else { return };
    let flags = [ISOLATION, "--xfs_kill_containers", "--container_disk_watch_interval=20ms"];
    let (master, _agent) = connected(&disk, &flags).await;
    let ends = "dd if=/dev/zero of=file bs=1M count=32";
    for (id, script) in [("goes-on", &*fill("file", 10)), ("ends", ends)] {
        master.launch(sized(id, 8.0, script)).await;
        let status = master.wait_state(id, TaskFailed).await;
        assert_eq!(status.reason(), Reason::ContainerLimitationDisk, "{}", status.message());
        assert!(status.message().ends_with("exceeds quota (8MB)"), "{}", status.message());
    }
    master.launch(sized("fits", 8.0, "dd if=/dev/zero of=file bs=1M count=6")).await;
    master.wait_state("fits", TaskFinished).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_fails_without_project_quotas() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let text = AgentProcess::failure(&FakeMaster::start().await, work.path(), &[ISOLATION]);
    assert!(text.contains("--isolation=disk/xfs") && text.contains("prjquota"), "{text}");
}
