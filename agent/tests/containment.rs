//! Tests that tasks cannot reach other containers or exceed their limits. Requires root, busybox-static and, for one
//! test, perl.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use nix::sys::stat::{major, minor};
use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskKilled, TaskRunning};
use protocol::v1::task_status::Reason;
use rand::RngExt;
use serde_json::{Value, json};

use crate::support::busybox::{BUSYBOX, is_available};
use crate::support::cgroups::{self, cgroup_with_file, read};
use crate::support::containers::{in_container, sandbox, statistics};
use crate::support::outcome::{output_of, wait_terminal};
use crate::support::{DEADLINE, FakeMaster, connected, poll, task};

const MEBIBYTE: u64 = 1 << 20;
const PERL: &str = "/usr/bin/perl";

/// Launches a sleeping task and returns its host pid.
async fn neighbour(master: &FakeMaster) -> u32 {
    let seconds = rand::rng().random_range(1_000_000..1_000_000_000);
    master.launch(task("neighbour", &format!("exec sleep {seconds}"))).await;
    master.wait_state("neighbour", TaskRunning).await;
    let line = format!("sleep\0{seconds}\0").into_bytes();
    poll("the neighbour", || {
        let mut entries = fs::read_dir("/proc").expect("processes").flatten();
        let found =
            entries.find(|it| fs::read(it.path().join("cmdline")).is_ok_and(|it| it == line));
        found?.file_name().to_str()?.parse().ok()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pid_namespace_blocks_signals_and_memory_access_to_other_tasks() {
    if !is_available(&[]) {
        return;
    }
    for (isolation, expected, state, signal) in [
        ("--isolation=namespaces/pid", "", TaskKilled, "Terminated"),
        ("--isolation=posix/cpu", "opened\nkilled\n", TaskFailed, "Killed"),
    ] {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (master, _agent) = connected(work.path(), &[isolation]).await;
        let pid = neighbour(&master).await;
        // Opening this file requires ptrace access.
        let script =
            format!("(: < /proc/{pid}/mem) && echo opened; kill -9 {pid} && echo killed; true");
        assert_eq!(output_of(&master, work.path(), task("tries", &script)).await, expected);
        if state == TaskKilled {
            master.kill("neighbour", Some(DEADLINE)).await;
        }
        let status = wait_terminal(&master, "neighbour").await;
        let message = format!("Command terminated with signal {signal}");
        assert_eq!((status.state(), status.message()), (state, &*message), "{isolation}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pid_namespace_blocks_ptrace_of_other_tasks() {
    if !is_available(&[PERL]) {
        return;
    }
    for (isolation, error) in
        [("--isolation=namespaces/pid", libc::ESRCH), ("--isolation=posix/cpu", 0)]
    {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (master, _agent) = connected(work.path(), &[isolation]).await;
        let pid = neighbour(&master).await;
        let call = format!("syscall({}, {}, {pid}, 0, 0)", libc::SYS_ptrace, libc::PTRACE_SEIZE);
        let script = format!("{PERL} -e 'print {call} ? $! + 0 : 0'");
        let reported = output_of(&master, work.path(), task("traces", &script)).await;
        assert_eq!(reported, error.to_string(), "{isolation}");
    }
}

/// Builds a task of user `nobody` with one soft and hard rlimit. Core dumps are disabled.
fn limited(id: &str, script: &str, (kind, soft, hard): (&str, u64, u64)) -> v1::TaskInfo {
    let limits = json!([
        { "type": kind, "soft": soft, "hard": hard },
        { "type": "RLMT_CORE", "soft": 0, "hard": 0 },
    ]);
    let mut task = in_container(task(id, script), &json!({ "rlimit_info": { "rlimits": limits } }));
    task.command.as_mut().expect("a command").user = Some("nobody".to_owned());
    task
}

#[tokio::test(flavor = "multi_thread")]
async fn rlimits_are_enforced() {
    if !is_available(&[]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &[]).await;
    let writes = "ulimit -f unlimited; exec dd if=/dev/zero of=file bs=1M count=4";
    master.launch(limited("writes", writes, ("RLMT_FSIZE", MEBIBYTE, MEBIBYTE))).await;
    master.launch(limited("burns", "while :; do :; done", ("RLMT_CPU", 1, 100))).await;
    for (id, limit) in [("writes", "File size"), ("burns", "CPU time")] {
        let status = wait_terminal(&master, id).await;
        let message = format!("Command terminated with signal {limit} limit exceeded");
        assert_eq!((status.state(), status.message()), (TaskFailed, &*message));
    }
    let file = sandbox(work.path(), "writes").join("file");
    assert_eq!(file.metadata().expect("a file").len(), MEBIBYTE);
    let raises = "ulimit -Sn; ulimit -Sn 60; ulimit -Sn; ulimit -n 61; ulimit -Hn";
    let raises = limited("raises", raises, ("RLMT_NOFILE", 50, 60));
    assert_eq!(output_of(&master, work.path(), raises).await, "50\n60\n60\n", "up to the hard one");
}

#[tokio::test(flavor = "multi_thread")]
async fn capabilities_and_seccomp_block_mount() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let profiles = tempfile::tempdir().expect("a temporary directory");
    let forbidden = json!([{ "names": ["mount"], "action": "SCMP_ACT_ERRNO" }]);
    let profile = json!({ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": forbidden });
    fs::write(profiles.path().join("no-mount"), profile.to_string()).expect("written");
    let directory = format!("--seccomp_config_dir={}", profiles.path().display());
    // The mount namespace discards the mounts with the container.
    let isolation = "--isolation=filesystem/linux,linux/capabilities,linux/seccomp";
    let (master, _agent) = connected(work.path(), &[isolation, &directory]).await;
    let mount = format!("{BUSYBOX} mount -t tmpfs none place");
    // A process has all capabilities in a user namespace that it creates.
    let script = format!(
        "mkdir place; {mount} && echo mounted; {BUSYBOX} unshare -r -m {mount} && echo aside; true"
    );
    let (free, few) = (json!({ "unconfined": true }), json!({ "capabilities": ["SETFCAP"] }));
    for (id, linux, expected) in [
        ("free", json!({ "seccomp": free }), "mounted\naside\n"),
        ("capabilities", json!({ "seccomp": free, "effective_capabilities": few }), "aside\n"),
        ("profile", json!({ "seccomp": { "profile_name": "no-mount" } }), ""),
        ("default-profile", json!({ "effective_capabilities": few }), ""),
    ] {
        let task = in_container(task(id, &script), &json!({ "linux_info": linux }));
        assert_eq!(output_of(&master, work.path(), task).await, expected, "{id}");
    }
}

/// A loop device with no other I/O.
struct LoopDevice {
    device: String,
    _file: tempfile::NamedTempFile,
}

impl LoopDevice {
    fn new() -> Self {
        let file = tempfile::NamedTempFile::new().expect("a file");
        file.as_file().set_len(16 * MEBIBYTE).expect("room");
        // Another process may claim the free device first.
        let device = poll("a free device", || {
            let free = Command::new(BUSYBOX).args(["losetup", "-f"]).output().expect("losetup");
            let device = String::from_utf8_lossy(&free.stdout).trim().to_owned();
            let attached =
                Command::new(BUSYBOX).args(["losetup", &device]).arg(file.path()).status();
            attached.expect("losetup").success().then_some(device)
        });
        Self { device, _file: file }
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        let _ = Command::new(BUSYBOX).args(["losetup", "-d", &self.device]).status();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blkio_statistics_are_reported_per_device() {
    if !cgroups::is_available() || !is_available(&[BUSYBOX, "/dev/loop-control"]) {
        return;
    }
    let (work, disk) = (tempfile::tempdir().expect("a temporary directory"), LoopDevice::new());
    let number = fs::metadata(&disk.device).expect("a device").rdev();
    let device = json!({ "major_number": major(number), "minor_number": minor(number) });
    // With cgroups v1, newer kernels account I/O for a device only once it has had a rule, even an unlimited one.
    let rules = Path::new("/sys/fs/cgroup/blkio/blkio.throttle.read_bps_device");
    if rules.exists() {
        fs::write(rules, format!("{}:{} 0", major(number), minor(number))).expect("written");
    }
    let (master, agent) = connected(work.path(), &["--isolation=cgroups/blkio"]).await;
    let script = format!(
        "dd if=/dev/zero of={0} oflag=direct bs=1M count=3; \
         dd if={0} iflag=direct of=/dev/null bs=1M count=2; touch done; exec sleep 1000",
        disk.device
    );
    master.launch(task("busy", &script)).await;
    master.launch(task("idle", "exec sleep 1000")).await;
    for id in ["busy", "idle"] {
        master.wait_state(id, TaskRunning).await;
    }
    poll("its work", || sandbox(work.path(), "busy").join("done").exists().then_some(()));
    let all = |list: &Value| list.as_array().cloned().unwrap_or_default().into_iter();
    for (id, megabytes) in [("busy", [2, 3, 5]), ("idle", [0; 3])] {
        let reported = statistics(&agent, id)["blkio_statistics"].take();
        let own =
            all(&reported["throttling"]).find(|it| it["device"] == device).unwrap_or_default();
        let of = |list: &str| {
            ["READ", "WRITE", "TOTAL"].map(|operation| {
                let found = all(&own[list]).find(|it| it["op"] == operation);
                found.and_then(|it| it["value"].as_u64()).unwrap_or(0)
            })
        };
        assert_eq!(of("io_service_bytes"), megabytes.map(|it| it * MEBIBYTE), "{id}: {reported}");
        assert_eq!(
            of("io_serviced").map(|it| it > 0),
            megabytes.map(|it| it > 0),
            "{id}: {reported}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn swap_counts_against_the_memory_limit() {
    let is_unified = Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
    let counted = ["/sys/fs/cgroup/memory/memory.memsw.limit_in_bytes"];
    if !cgroups::is_available() || !is_unified && !is_available(&counted) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--isolation=cgroups/mem", "--cgroups_limit_swap"];
    let (master, mut agent) = connected(work.path(), &flags).await;
    let root = agent.cgroups_root.clone();
    // v1 limits memory and swap together; v2 limits swap alone.
    let file = if is_unified { "memory.swap.max" } else { "memory.memsw.limit_in_bytes" };
    let check = |container: &str, megabytes: u64| {
        let limit = read(&cgroup_with_file(&root, container, file), file);
        assert_eq!(limit, if is_unified { 0 } else { megabytes * MEBIBYTE }.to_string());
    };
    let container = |status: v1::TaskStatus| status.container_status?.container_id;
    let hog =
        "until [ -e go ]; do sleep 0.01; done; exec dd if=/dev/zero of=/dev/null bs=200M count=1";
    master.launch(task("hog", hog)).await;
    check(&container(master.wait_state("hog", TaskRunning).await).expect("an id").value, 64);
    fs::write(sandbox(work.path(), "hog").join("go"), "").expect("written");
    let status = wait_terminal(&master, "hog").await;
    let reported = (status.state(), status.reason());
    assert_eq!(reported, (TaskFailed, Reason::ContainerLimitationMemory), "{}", status.message());
    // An executor's limit grows with each task, even after a restart without `--cgroups_limit_swap`.
    for (id, megabytes) in [("first", 64), ("second", 96), ("third", 128)] {
        if id == "third" {
            agent.flags.pop();
            agent.restart();
            master.wait_connected(2).await;
        }
        master.launch_group("pod", vec![task(id, "exec sleep 1000")]).await;
        let own = container(master.wait_state(id, TaskRunning).await);
        check(&own.and_then(|id| id.parent).expect("a parent").value, megabytes);
    }
}
