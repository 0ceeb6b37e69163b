//! Tests of agent directories on separate disks, behind symlinks and on nested mounts. Requires root and
//! busybox-static.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::path::Path;

use nix::mount::{MsFlags, mount, umount};
use protocol::v1::TaskState::{TaskFailed, TaskFinished};
use protocol::v1::command_info::Uri;
use serde_json::json;

use crate::support::busybox::{BUSYBOX, image, is_available, save};
use crate::support::containers::{in_container, output, sandbox};
use crate::support::disk::{Disk, files};
use crate::support::{connected, poll, task};

fn bind(source: &Path, target: &Path) {
    let none = None::<&str>;
    mount(Some(source), target, none, MsFlags::MS_BIND, none).expect("mounted");
}

/// Runs a task with a volume, and a task that writes more to its image than a small disk holds.
async fn check(work: &Path, more: &[&str]) {
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let flags = [&["--isolation=filesystem/linux,namespaces/pid", &registry], more].concat();
    let (master, _agent) = connected(work, &flags).await;
    let source = json!({ "type": "SANDBOX_PATH", "sandbox_path": { "type": "SELF", "path": "a" } });
    let volumes = json!([{ "mode": "RW", "container_path": "/mnt", "source": source }]);
    let plain = json!({ "type": "MESOS", "volumes": volumes });
    let script = format!("echo mine > /mnt/word; cat a/word; ls {}", work.display());
    master.launch(in_container(task("plain", &script), &plain)).await;
    let script = "busybox dd if=/dev/zero of=/large bs=1M count=8 && busybox cat word";
    master.launch(in_container(task("image", script), &image("tiny:1"))).await;
    for (id, expected) in [("plain", "mine\nslaves\n"), ("image", "hello\n")] {
        master.wait_state(id, TaskFinished).await;
        assert_eq!(output(work, id), expected);
    }
    poll("removal of the writable layer", || files(&work.join("run")).is_empty().then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_work_directory_can_be_a_mount_point() {
    if is_available(&[BUSYBOX]) {
        check(Disk::mount("mode=755").0.path(), &[]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_runtime_directory_can_be_on_a_small_disk() {
    if is_available(&[BUSYBOX]) {
        let (work, run) = (tempfile::tempdir().expect("a directory"), Disk::mount("size=2m"));
        let left = work.path().join("run/of-an-earlier-agent");
        fs::create_dir_all(left.join("root/upper")).expect("created");
        fs::write(left.join("mesolith-container"), "").expect("marked");
        check(work.path(), &[&format!("--runtime_dir={}", run.0.path().display())]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_writable_layers_are_removed_without_filesystem_isolation() {
    let [work, run] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let launched = "run/0b0e7c36-5d0f-4f6b-9d0a-3c1f2e4a5b6c/root/upper";
    let others = ["d41d8cd98f00b204e9800998ecf8427e", "home", "link"];
    for left in
        [launched, "run/named/root/upper", "run/home/root/upper", "run/home/user/root/upper"]
    {
        fs::create_dir_all(work.path().join(left)).expect("created");
    }
    fs::write(work.path().join("run/named/mesolith-container"), "").expect("marked");
    fs::create_dir(work.path().join("run").join(others[0])).expect("created");
    symlink("home/user", work.path().join("run/link")).expect("a link");
    let _both = connected(work.path(), &[&format!("--runtime_dir={}", run.path().display())]).await;
    assert_eq!(files(&work.path().join("run")), others);
    assert_eq!(files(&work.path().join("run/link")), ["root"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_work_directory_can_be_inside_a_path_disk() {
    if is_available(&[BUSYBOX]) {
        let disk = Disk::mount("mode=755");
        let source = json!({ "type": "PATH", "path": { "root": disk.0.path() } });
        let resources = json!([{ "name": "disk", "type": "SCALAR", "scalar": { "value": 64 }, "disk": { "source": source } }]);
        check(&disk.0.path().join("agent"), &[&format!("--resources={resources}")]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sandboxes_are_hidden_at_their_bind_mount_source() {
    if !is_available(&[]) {
        return;
    }
    let (work, data) = (Disk::mount("mode=755"), Disk::mount("mode=755"));
    let [here, there] = [&work, &data].map(|disk| disk.0.path().join("slaves"));
    for directory in [&here, &there] {
        fs::create_dir(directory).expect("created");
    }
    bind(&there, &here);
    let (master, _agent) = connected(work.0.path(), &["--isolation=filesystem/linux"]).await;
    master.launch(task("t", &format!("echo looked; ls {}", there.display()))).await;
    master.wait_state("t", TaskFinished).await;
    assert_eq!(output(work.0.path(), "t"), "looked\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn bind_mounts_created_after_startup_are_hidden() {
    if !is_available(&[]) {
        return;
    }
    let (work, backup) = (Disk::mount("mode=755"), Disk::mount("mode=755"));
    let (work, [all, file]) = (work.0.path(), ["all", "file"].map(|it| backup.0.path().join(it)));
    let (master, _agent) = connected(work, &["--isolation=filesystem/linux"]).await;
    fs::write(work.join("word"), "secret").expect("written");
    fs::create_dir(&all).and_then(|()| fs::write(&file, "")).expect("created");
    bind(work, &all);
    bind(&work.join("word"), &file);
    let latin = backup.0.path().join(OsStr::from_bytes(b"caf\xe9"));
    fs::create_dir(&latin).expect("created");
    bind(work, &latin);
    let script =
        format!("cd {}; echo looked; ls all; ls caf*; cat file", backup.0.path().display());
    master.launch(task("looks", &script)).await;
    master.wait_state("looks", TaskFinished).await;
    assert_eq!(output(work, "looks"), "looked\n");
    let mut fetches = task("fetches", "true");
    let uri = Uri { value: all.join("word").display().to_string(), ..Uri::default() };
    fetches.command.as_mut().expect("a command").uris.push(uri);
    master.launch(fetches).await;
    let failed = master.wait_state("fetches", TaskFailed).await;
    assert!(
        failed.message().contains("the file is in a private directory of the agent"),
        "{}",
        failed.message()
    );
    umount(&all).and_then(|()| umount(&file)).expect("unmounted");
    // Covered mounts and bind mounts of single sandbox files are not hidden.
    bind(work, &all);
    mount(Some("tmpfs"), &all, Some("tmpfs"), MsFlags::empty(), None::<&str>).expect("mounted");
    bind(&sandbox(work, "looks").join("stdout"), &file);
    fs::write(all.join("other"), "").expect("written");
    master.launch(task("later", &format!("ls {}; cat {}", all.display(), file.display()))).await;
    master.wait_state("later", TaskFinished).await;
    assert_eq!(output(work, "later"), "other\nlooked\n");
}
