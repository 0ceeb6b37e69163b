//! Tests of volume disks that are mounted late or unresponsive. Requires root.

use std::fs::{self, File};
use std::io::Write;
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskKilled, TaskRunning};
use serde_json::{Value, json};

use crate::support;
use crate::support::containers::{can_create_namespaces, output, sandbox};
use crate::support::disk::Disk;
use crate::support::http::get;
use crate::support::outcome::wait_terminal;
use crate::support::{connected, task};

fn scalar(name: &str, value: u32) -> Value {
    json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } })
}

fn source(kind: &str, root: &Path) -> Value {
    json!({ "type": kind, kind.to_lowercase(): { "root": root } })
}

/// Returns a `--resources` flag with these disks.
fn with_disks(sources: &[Value]) -> String {
    let disk = |source| {
        let mut disk = scalar("disk", 64);
        disk["disk"] = json!({ "source": source });
        disk
    };
    let resources = [scalar("cpus", 4), scalar("mem", 4096)].into_iter();
    let resources: Vec<_> = resources.chain(sources.iter().map(disk)).collect();
    format!("--resources={}", json!(resources))
}

/// Builds a task of user `nobody` with a volume at `data`.
fn with_volume(id: &str, source: &Value, command: &str) -> v1::TaskInfo {
    let mut volume = scalar("disk", 8);
    volume["reservations"] = json!([{ "type": "DYNAMIC", "role": "r" }]);
    volume["disk"] = json!({
        "source": source,
        "persistence": { "id": "v" },
        "volume": { "container_path": "data", "mode": "RW" },
    });
    let volume = protocol::json::from_slice(volume.to_string().as_bytes());
    let mut task = task(id, command);
    task.resources.push(volume.expect("a volume"));
    task.command.as_mut().expect("a command").user = Some("nobody".to_owned());
    task
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_on_separate_disks_are_hidden_from_other_tasks() {
    if !can_create_namespaces() {
        return;
    }
    let [work, shared] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let mount_disk = Disk::mount("size=16m");
    let roots = [mount_disk.0.path(), shared.path()].map(|it| it.canonicalize().expect("a path"));
    let sources = [source("MOUNT", &roots[0]), source("PATH", &roots[1])];
    let flags = ["--isolation=filesystem/linux", &with_disks(&sources)];
    let (master, _agent) = connected(work.path(), &flags).await;
    for (id, source) in ["whole", "shared"].into_iter().zip(&sources) {
        master.launch(with_volume(id, source, "echo mine > data/word; cat data/word")).await;
        master.wait_state(id, TaskFinished).await;
        assert_eq!(output(work.path(), id), "mine\n");
        let intruder = format!("thief-of-{id}");
        let search = format!("find {} {} -name word", roots[0].display(), roots[1].display());
        master.launch(task(&intruder, &search)).await;
        master.wait_state(&intruder, TaskFinished).await;
        assert_eq!(output(work.path(), &intruder), "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_is_reusable_by_another_user_once_its_task_is_terminal() {
    if !can_create_namespaces() {
        return;
    }
    let [work, disk] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    fs::set_permissions(&work, PermissionsExt::from_mode(0o755)).expect("opened");
    let source = source("PATH", &disk.path().canonicalize().expect("a path"));
    let flags = ["--isolation=filesystem/linux", &with_disks(std::slice::from_ref(&source))];
    let (master, _agent) = connected(work.path(), &flags).await;
    master.launch_group("pod", vec![task("stays", "exec sleep 1000")]).await;
    for (user, is_in_pod) in [("root", false), ("nobody", true), ("daemon", false), ("bin", false)]
    {
        let mut task = with_volume(user, &source, "touch data/$MESOS_TASK_ID");
        task.command.as_mut().expect("a command").user = Some(user.to_owned());
        if is_in_pod {
            master.launch_group("pod", vec![task]).await;
        } else {
            master.launch(task).await;
        }
        assert_eq!(wait_terminal(&master, user).await.state(), TaskFinished, "{user}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_on_a_disk_mounted_later_are_hidden() {
    if !can_create_namespaces() {
        return;
    }
    let (work, parent) = (tempfile::tempdir().expect("a temporary directory"), Disk::mount(""));
    let none = None::<&str>;
    mount(none, parent.0.path(), none, MsFlags::MS_SHARED, none).expect("shared");
    let root = parent.0.path().canonicalize().expect("a path").join("disk");
    fs::create_dir(&root).expect("created");
    let source = source("PATH", &root);
    let flags = ["--isolation=filesystem/linux", &with_disks(std::slice::from_ref(&source))];
    let (master, _agent) = connected(work.path(), &flags).await;
    let search =
        format!("until [ -e go ]; do sleep 0.01; done; find {} -name word", root.display());
    master.launch(task("thief", &search)).await;
    master.wait_state("thief", TaskRunning).await;
    let kind = Some("tmpfs");
    mount(kind, &root, kind, MsFlags::empty(), none).expect("mounted");
    master.launch(with_volume("owner", &source, "echo mine > data/word")).await;
    master.wait_state("owner", TaskFinished).await;
    assert!(root.join("volumes/roles/r/v/word").exists());
    File::create(sandbox(work.path(), "thief").join("go")).expect("created");
    master.wait_state("thief", TaskFinished).await;
    assert_eq!(output(work.path(), "thief"), "");
    umount2(&root, MntFlags::MNT_DETACH).expect("unmounted");
}

/// Unmounting a disk also removes the mount that hides it.
#[tokio::test(flavor = "multi_thread")]
async fn volumes_on_a_remounted_disk_are_inaccessible() {
    if !can_create_namespaces() {
        return;
    }
    let (work, parent) = (tempfile::tempdir().expect("a temporary directory"), Disk::mount(""));
    let none = None::<&str>;
    mount(none, parent.0.path(), none, MsFlags::MS_SHARED, none).expect("shared");
    let [mount_point, content] = ["place", "content"].map(|name| parent.0.path().join(name));
    for directory in [&mount_point, &content.join("root")] {
        fs::create_dir_all(directory).expect("created");
    }
    let bind =
        || mount(Some(&content), &mount_point, none, MsFlags::MS_BIND, none).expect("mounted");
    let source = source("PATH", &mount_point.join("root"));
    let flags = ["--isolation=filesystem/linux", &with_disks(std::slice::from_ref(&source))];
    bind();
    let (master, _agent) = connected(work.path(), &flags).await;
    master.launch(with_volume("owner", &source, "echo mine > data/word")).await;
    master.wait_state("owner", TaskFinished).await;
    umount2(&mount_point, MntFlags::MNT_DETACH).expect("unmounted");
    let root = mount_point.join("root").display().to_string();
    let search = format!(
        "until [ -e {root} ]; do sleep 0.01; done; ls {root}; cat {root}/volumes/roles/r/v/word"
    );
    let mut intruder = task("thief", &search);
    intruder.command.as_mut().expect("a command").user = Some("nobody".to_owned());
    master.launch(intruder).await;
    master.wait_state("thief", TaskRunning).await;
    bind();
    master.wait_state("thief", TaskFailed).await;
    assert_eq!(output(work.path(), "thief"), "volumes\n");
}

/// A FUSE filesystem whose server never responds.
struct Hanging {
    server: Option<File>,
    mount_point: tempfile::TempDir,
}

impl Hanging {
    fn mount() -> Option<Self> {
        let server = File::options().read(true).write(true).open("/dev/fuse").ok()?;
        let mount_point = tempfile::tempdir().expect("a temporary directory");
        let number = server.as_raw_fd();
        let options = format!("fd={number},rootmode=40000,user_id=0,group_id=0,allow_other");
        let none = MsFlags::empty();
        mount(Some("hangs"), mount_point.path(), Some("fuse"), none, Some(&*options)).ok()?;
        Some(Self { server: Some(server), mount_point })
    }
}

impl Drop for Hanging {
    fn drop(&mut self) {
        // Closing the device fails all pending requests.
        drop(self.server.take());
        let _ = umount2(self.mount_point.path(), MntFlags::MNT_DETACH);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unresponsive_disk_blocks_only_its_tasks() {
    check_hanging("").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unresponsive_ancestor_of_a_disk_blocks_only_its_tasks() {
    check_hanging("a/b").await;
}

/// Runs tasks while a disk's root, at `below` in a filesystem, is unresponsive.
async fn check_hanging(below: &str) {
    if !can_create_namespaces() {
        return;
    }
    let Some(mut disk) = Hanging::mount() else {
        support::skip("requires /dev/fuse");
        return;
    };
    let work = tempfile::tempdir().expect("a temporary directory");
    let source = source("PATH", &disk.mount_point.path().join(below));
    let flags =
        ["--isolation=filesystem/linux,disk/du", &with_disks(std::slice::from_ref(&source))];
    let (master, mut agent) = connected(work.path(), &flags).await;
    for number in 0..40 {
        master.launch(with_volume(&format!("waits-{number}"), &source, "true")).await;
    }
    for round in 2..4 {
        let id = format!("runs-{round}");
        master.launch(task(&id, "echo hello")).await;
        master.wait_state(&id, TaskFinished).await;
        let link = sandbox(work.path(), &id).join("link");
        std::os::unix::fs::symlink(disk.mount_point.path().join("file"), &link).expect("a link");
        let _waiting = [(); 20].map(|()| {
            let mut stream = TcpStream::connect(("127.0.0.1", agent.port)).expect("connected");
            let request = format!("GET /files/read?path={}&offset=0 HTTP/1.1", link.display());
            write!(stream, "{request}\r\nHost: a\r\n\r\n").expect("sent");
            stream
        });
        let path = format!(
            "/files/read?path={}&offset=0",
            sandbox(work.path(), &id).join("stdout").display()
        );
        assert_eq!(get(agent.port, &path).json()["data"], "hello\n");
        agent.restart();
        master.wait_connected(round).await;
    }
    master.kill("waits-7", None).await;
    master.wait_state("waits-7", TaskKilled).await;
    drop(disk.server.take());
    master.wait_state("waits-8", TaskFailed).await;
    // The disk now returns errors.
    master.launch(task("last", "true")).await;
    master.wait_state("last", TaskFinished).await;
}
