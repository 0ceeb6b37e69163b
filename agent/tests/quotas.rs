//! Tests of quota enforcement by `disk/du`. Most require root.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use protocol::v1;
use protocol::v1::TaskState::{TaskFinished, TaskRunning};
use protocol::v1::task_status::Reason;
use serde_json::{Value, json};

use crate::executor_volumes::volume;
use crate::support::busybox::{self, BUSYBOX, image, save};
use crate::support::containers::{
    can_create_namespaces, in_container, output, sandbox, statistics,
};
use crate::support::networks::{self, Bridge, network};
use crate::support::outcome::{output_of, wait_terminal};
use crate::support::{self, AgentProcess, FakeMaster, default_executor, disk, poll, task};

const STRICT: &str = "filesystem/linux,filesystem/strict,namespaces/pid";

async fn connected(work: &Path, isolation: &str, more: &[&str]) -> (FakeMaster, AgentProcess) {
    let isolation = format!("--isolation=disk/du,{isolation}");
    let flags =
        [&isolation, "--container_disk_watch_interval=20ms", "--enforce_container_disk_quota"];
    support::connected(work, &[&flags, more].concat()).await
}

/// Builds a task with a 4 MB quota that keeps running after its script.
fn sized(id: &str, script: &str, container: &Value) -> v1::TaskInfo {
    in_container(disk::sized(id, 4.0, &format!("set -e; {script}; exec sleep 1000")), container)
}

/// A script that writes 12 MB to a file that it has opened and deleted.
fn unlinked(file: &str) -> String {
    format!("exec 3> {file}; rm {file}; head -c 12582912 /dev/zero >&3")
}

/// Checks that the task is killed for exceeding `limit_mb`.
async fn check(master: &FakeMaster, task: v1::TaskInfo, limit_mb: u32) {
    let id = task.task_id.value.clone();
    master.launch(task).await;
    let status = wait_terminal(master, &id).await;
    assert_eq!(status.reason(), Reason::ContainerLimitationDisk, "{id}: {}", status.message());
    assert!(status.message().ends_with(&format!("({limit_mb}MB)")), "{id}: {}", status.message());
}

/// Checks that only the megabyte that the task writes last is counted.
async fn check_not_counted(master: &FakeMaster, agent: &AgentProcess, task: v1::TaskInfo) {
    let id = task.task_id.value.clone();
    master.launch(task).await;
    master.wait_state(&id, TaskRunning).await;
    let used = || statistics(agent, &id)["disk_used_bytes"].as_u64();
    poll("a disk scan", || used().filter(|used| *used >> 20 == 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn open_deleted_files_count_against_their_disk() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), "posix/cpu", &[]).await;
    let nothing = json!({});
    check(&master, sized("own", &unlinked("file"), &nothing), 4).await;
    check(&master, sized("output", "rm stdout; head -c 12M /dev/zero", &nothing), 4).await;
    let mut in_volume = sized("volume", &unlinked("data/file"), &nothing);
    in_volume.resources.push(volume("v", "data", "RW"));
    check(&master, in_volume, 8).await;
    let elsewhere = unlinked(&work.path().join("file").display().to_string());
    let script = format!("{elsewhere}; head -c 1M /dev/zero > later");
    check_not_counted(&master, &agent, sized("elsewhere", &script, &nothing)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn open_deleted_files_count_in_an_image() {
    if !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let (master, agent) = connected(work.path(), "filesystem/linux", &[&registry]).await;
    let install = "busybox --install -s /bin 2> /dev/null || true";
    let script =
        format!("{install}; {}; head -c 1048576 /dev/zero > /later", unlinked("/dev/file"));
    check_not_counted(&master, &agent, sized("memory", &script, &image("tiny:1"))).await;
    for (id, file, limit_mb) in
        [("image", "/file", 4), ("sandbox", "$MESOS_SANDBOX/file", 4), ("volume", "/data/file", 8)]
    {
        let script = format!("{install}; {}", unlinked(file));
        let mut task = sized(id, &script, &image("tiny:1"));
        task.resources.push(volume(id, "/data", "RW"));
        check(&master, task, limit_mb).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn network_files_count_against_the_quota() {
    if !networks::is_available() {
        return;
    }
    let (work, bridge) = (tempfile::tempdir().expect("a temporary directory"), Bridge::new());
    let (master, _agent) =
        connected(work.path(), "filesystem/linux,network/cni", &[&bridge.flag()]).await;
    for name in ["hosts", "hostname"] {
        // Guards against writing to the host's file if isolation is broken.
        let file = format!("/etc/{name}");
        let host_file = fs::metadata(&file).map(|it| format!("{}:{}", it.dev(), it.ino()));
        let is_own = format!("[ $(stat -Lc %d:%i {file}) != '{}' ]", host_file.unwrap_or_default());
        let script = format!("{is_own}; head -c 12M /dev/zero >> {file}");
        check(&master, sized(name, &script, &network(&json!({}))), 4).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_files_are_private_and_count_against_the_quota() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let elsewhere = tempfile::tempdir().expect("a temporary directory");
    let runtime_dir = format!("--runtime_dir={}", elsewhere.path().display());
    let (master, _agent) = connected(work.path(), STRICT, &[&runtime_dir]).await;
    let (name, nothing) = (uuid::Uuid::new_v4(), json!({}));
    for (id, script) in [
        ("tmp", format!("head -c 12M /dev/zero > /tmp/{name}")),
        ("var", format!("head -c 12M /dev/zero > /var/tmp/{name}")),
        ("unlinked", unlinked(&format!("/tmp/{name}"))),
    ] {
        check(&master, sized(id, &script, &nothing), 4).await;
    }
    let left = || fs::read_dir(work.path().join("run")).expect("listed").count();
    poll("removal of the temporary files", || (left() == 0).then_some(()));
    master
        .launch(sized("first", &format!("touch /tmp/{name} /var/tmp/{name} done"), &nothing))
        .await;
    poll("its files", || sandbox(work.path(), "first").join("done").exists().then_some(()));
    let inspects =
        format!("! ls /tmp/{name} && ! ls /var/tmp/{name} && ! chmod 777 /tmp && chmod -R u+rwX .");
    let mut neighbour = task("neighbour", &inspects);
    neighbour.command.as_mut().expect("a command").user = Some("nobody".to_owned());
    output_of(&master, work.path(), neighbour).await;
    assert!(["/tmp", "/var/tmp"].iter().all(|it| !Path::new(it).join(name.to_string()).exists()));
}

#[tokio::test(flavor = "multi_thread")]
async fn strict_isolation_allows_host_writes_only_to_volumes() {
    if !can_create_namespaces() {
        return;
    }
    let open = || {
        let mut builder = tempfile::Builder::new();
        builder.permissions(Permissions::from_mode(0o755)).tempdir_in("/var/lib")
    };
    let [work, host] = [(); 2].map(|()| open().expect("a temporary directory"));
    fs::set_permissions(host.path(), Permissions::from_mode(0o777)).expect("chmod");
    let (master, _agent) = connected(work.path(), STRICT, &[]).await;
    let volumes = [("open", "RW"), ("closed", "RO")].map(|(inside, mode)| {
        json!({ "container_path": inside, "mode": mode, "host_path": host.path() })
    });
    let (host_file, agents) = (host.path().display(), work.path().display());
    let script = format!(
        "for it in . /tmp /var/tmp /dev/shm data open closed {host_file} {agents}; do \
           mktemp -p $it > made && rm $(cat made) && echo $it; done; echo 1000 > /proc/self/oom_score_adj"
    );
    for user in ["root", "nobody"] {
        let mut task = in_container(task(user, &script), &json!({ "volumes": volumes }));
        task.command.as_mut().expect("a command").user = Some(user.to_owned());
        task.resources.push(volume(user, "data", "RW"));
        master.launch(task).await;
        assert_eq!(wait_terminal(&master, user).await.state(), TaskFinished, "{user}");
        assert_eq!(
            output(work.path(), user),
            ".\n/tmp\n/var/tmp\n/dev/shm\ndata\nopen\n",
            "{user}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_files_count_against_the_group_quota() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), STRICT, &[]).await;
    let mut executor = default_executor("pod");
    executor.resources = vec![v1::Resource::scalar("disk", 1.0)];
    let source =
        json!({ "type": "SANDBOX_PATH", "sandbox_path": { "type": "PARENT", "path": "s" } });
    let shared = json!({ "volumes": [{ "container_path": "s", "mode": "RW", "source": source }] });
    let script = "head -c 3M /dev/zero > /tmp/file; head -c 3M /dev/zero > s/file";
    master.launch_group_on(executor, vec![sized("t", script, &shared)]).await;
    let status = wait_terminal(&master, "t").await;
    assert!(status.message().ends_with("exceeds quota (5MB)"), "{}", status.message());
}
