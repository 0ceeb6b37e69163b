//! Tests that downloads and images cannot fill the disk. Requires root.

use std::fs::{self, File, Permissions};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use nix::sys::statvfs::statvfs;
use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskKilled};

use crate::support::busybox::{BUSYBOX, image, save};
use crate::support::containers::{can_create_namespaces, in_container, sandbox};
use crate::support::disk::{Disk, files};
use crate::support::http::get;
use crate::support::{connected, poll, task};

fn fetching(id: &str, uri: impl AsRef<Path>) -> v1::TaskInfo {
    let mut task = task(id, "true");
    let value = uri.as_ref().display().to_string();
    let uris = vec![v1::command_info::Uri { value, ..Default::default() }];
    task.command.as_mut().expect("a command").uris = uris;
    task
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fetcher_cannot_fill_the_disk() {
    if !can_create_namespaces() {
        return;
    }
    let disk = Disk::mount("size=200m,nr_inodes=10000");
    let sources = tempfile::tempdir().expect("a temporary directory");
    let large = sources.path().join("large");
    File::create(&large).and_then(|file| file.set_len(1 << 30)).expect("a hole");
    let [wide, deep] = ["wide.tar", "deep.tar"].map(|name| sources.path().join(name));
    write_archive(&wide, (0..20_000).map(|number| number.to_string()));
    write_archive(&deep, (0..100).map(|number| format!("{number}{}", "/d".repeat(200))));
    let work = disk.0.path().join("agent");
    let (master, agent) = connected(&work, &[]).await;
    for (id, uri) in [("large", large), ("wide", wide), ("deep", deep)] {
        master.launch(fetching(id, uri)).await;
        let status = master.wait_state(id, TaskFailed).await;
        assert!(status.message().contains("not enough free disk space"), "{}", status.message());
        assert_eq!(files(&sandbox(&work, id)), ["stderr", "stdout"]);
        let next = format!("after {id}");
        master.launch(fetching(&next, "/etc/hostname")).await;
        master.wait_state(&next, TaskFinished).await;
    }
    // Files in other sandboxes cannot be fetched either.
    let secret = sandbox(&work, "after deep").join("hostname");
    master.launch(fetching("thief", secret)).await;
    let status = master.wait_state("thief", TaskFailed).await;
    assert!(
        status.message().contains("the file is in a private directory of the agent"),
        "{}",
        status.message()
    );
    // When tasks exhaust the inodes, sandboxes become eligible for garbage collection at once.
    let age = || {
        let age = get(agent.port, "/metrics/snapshot").json();
        age["slave/executor_directory_max_allowed_age_secs"].as_f64().expect("a number")
    };
    assert!(age() > 0.0);
    for number in 0..9_500 {
        File::create(disk.0.path().join(number.to_string())).expect("created");
    }
    assert!(age() <= 0.0, "{}", age());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_runtime_directory_drops_the_launch_with_the_cause() {
    if !can_create_namespaces() {
        return;
    }
    // One page, which the launch specification fills.
    let (run, work) = (Disk::mount("size=4k"), tempfile::tempdir().expect("a directory"));
    let flag = format!("--runtime_dir={}", run.0.path().display());
    let (master, _agent) = connected(work.path(), &[&flag]).await;
    master.launch(task("t", "true")).await;
    let status = master.wait_state("t", protocol::v1::TaskState::TaskDropped).await;
    assert!(status.message().contains("shim failed: No space left"), "{}", status.message());
}

/// Writes an archive of empty files.
fn write_archive(file: &Path, names: impl Iterator<Item = String>) {
    let mut builder = tar::Builder::new(File::create(file).expect("created"));
    for name in names {
        let mut header = tar::Header::new_gnu();
        header.set_size(0);
        header.set_mode(0o644);
        builder.append_data(&mut header, name, &[][..]).expect("archived");
    }
    builder.finish().expect("archived");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_that_does_not_fit_is_cleaned_up() {
    if !can_create_namespaces() || !crate::support::busybox::is_available(&[BUSYBOX]) {
        return;
    }
    let disk = Disk::mount("size=40m");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let work = disk.0.path().join("agent");
    let registry = format!("--docker_registry={}", images.path().display());
    let (master, _agent) = connected(&work, &["--isolation=filesystem/linux", &registry]).await;
    // Leaves the 5% reserve plus half of what busybox needs.
    let free = statvfs(disk.0.path()).map(|disk| disk.blocks_available() * disk.fragment_size());
    let filler = vec![1; free.expect("a disk") as usize - (3 << 20)];
    fs::write(disk.0.path().join("filler"), filler).expect("written");
    master.launch(in_container(task("image", "true"), &image("tiny:1"))).await;
    let status = master.wait_state("image", TaskFailed).await;
    assert!(status.message().contains("not enough free disk space"), "{}", status.message());
    assert!(files(&work.join("images/partial")).is_empty());
    assert!(files(&work.join("images/layers")).is_empty());
    // The checkpoint grows by the megabyte and may have used the spare one.
    fs::remove_file(disk.0.path().join("filler")).expect("removed");
    master.launch(in_container(task("next", "true"), &image("tiny:1"))).await;
    master.wait_state("next", TaskFinished).await;
}

/// Sends the start of a file, then stalls.
fn begin_to_send(server: &TcpListener) -> TcpStream {
    let (mut stream, _) = server.accept().expect("the fetcher connects");
    assert!(stream.read(&mut [0; 1024]).expect("a request") > 0);
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\npart").expect("sent");
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn partial_downloads_are_removed_on_restart_and_kill() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let server = TcpListener::bind("127.0.0.1:0").expect("a port");
    let uri = format!("http://{}/file", server.local_addr().expect("an address"));
    master.launch(fetching("hanging", uri)).await;
    let _first = begin_to_send(&server);
    let directory = || sandbox(work.path(), "hanging").canonicalize().expect("a sandbox");
    let has_begun =
        || fs::read(directory().join("file")).is_ok_and(|it| it == b"part").then_some(());
    poll("a partial download", has_begun);
    let old = directory();
    agent.restart();
    let _second = begin_to_send(&server);
    poll("a second partial download", has_begun);
    assert_ne!(directory(), old);
    poll("removal of the first sandbox", || (!old.exists()).then_some(()));
    master.kill("hanging", None).await;
    master.wait_state("hanging", TaskKilled).await;
    assert_eq!(files(&directory()), ["stderr", "stdout"]);
}

/// A fake Hadoop client. It copies a local file and appends its user name, or hangs with a child process for the number
/// of seconds in the file extension.
const CLIENT: &str = r#"#!/bin/sh
[ "$1 $2" = "fs -copyToLocal" ] || exit 9
path=/${3#*://*/}
case $path in
    */fills*) head -c $(($(df --output=avail -BM "$4/.." | tail -n 1 | tr -d M) - 5))M /dev/zero > "$4" ;;
esac
case $path in
    */hangs*|*/fills*) setsid sleep ${path##*.} & sleep ${path##*.} ;;
esac
cp "$path" "$4" && id -un >> "$4"
"#;

#[tokio::test(flavor = "multi_thread")]
async fn other_uri_schemes_use_the_hadoop_client() {
    if !can_create_namespaces() {
        return;
    }
    let disk = Disk::mount("size=200m");
    let home = hadoop();
    let file = home.path().join("file");
    fs::write(&file, "new\n").expect("written");
    let work = disk.0.path().join("agent");
    let flag = format!("--hadoop_home={}", home.path().display());
    let (master, _agent) = connected(&work, &[&flag]).await;
    let fetching = |id: &str, path: &Path| {
        let mut task = fetching(id, format!("hdfs://name:8020{}", path.display()));
        let command = task.command.as_mut().expect("a command");
        command.user = Some("nobody".to_owned());
        command.value = Some("cat file".to_owned());
        command.uris[0].cache = Some(true);
        task
    };
    // The second task hits the cache.
    for id in ["first", "second"] {
        master.launch(fetching(id, &file)).await;
        master.wait_state(id, TaskFinished).await;
        let output = fs::read_to_string(sandbox(&work, id).join("stdout"));
        assert_eq!(output.expect("output"), "new\nnobody\n");
        let _ = fs::remove_file(&file);
    }
    let seconds = 1_000_000 + std::process::id();
    for (id, cause) in [("missing", "No such file"), ("fills", "not enough free disk space")] {
        master.launch(fetching(id, &home.path().join(format!("{id}.{seconds}")))).await;
        let status = master.wait_state(id, TaskFailed).await;
        assert!(status.message().contains(cause), "{}", status.message());
    }
    master.launch(fetching("hangs", &home.path().join(format!("hangs.{seconds}")))).await;
    let client = poll("a client that hangs", || Some(asleep(seconds)).filter(|it| it.len() == 2));
    for process in client {
        assert!(!is_traceable_by_nobody(&process), "it is outside of the container's limits");
    }
    master.kill("hangs", None).await;
    master.wait_state("hangs", TaskKilled).await;
    poll("exit of the client's children", || asleep(seconds).is_empty().then_some(()));
    poll("cleanup", || files(&work.join("containers")).is_empty().then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_hadoop_client_is_killed() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (home, seconds) = (hadoop(), 2_000_000 + std::process::id());
    let flag = format!("--hadoop_home={}", home.path().display());
    let (master, _agent) = connected(work.path(), &[&flag, "--fetcher_stall_timeout=1secs"]).await;
    master.launch(fetching("t", format!("hdfs://name/hangs.{seconds}"))).await;
    let status = master.wait_state("t", TaskFailed).await;
    assert!(status.message().contains("less than one byte per second"), "{}", status.message());
    poll("exit of the client's children", || asleep(seconds).is_empty().then_some(()));
}

/// Creates a Hadoop home directory with the fake client.
fn hadoop() -> tempfile::TempDir {
    let open = || Permissions::from_mode(0o755);
    let home = tempfile::Builder::new().permissions(open()).tempdir().expect("a directory");
    let program = home.path().join("bin/hadoop");
    fs::create_dir(home.path().join("bin")).expect("created");
    fs::write(&program, CLIENT).expect("written");
    fs::set_permissions(program, open()).expect("changed");
    home
}

/// Lists the processes that sleep for `seconds`.
fn asleep(seconds: u32) -> Vec<String> {
    let found = Command::new("pgrep").args(["-f", &format!("^sleep {seconds}$")]).output();
    let found = String::from_utf8(found.expect("pgrep").stdout).expect("numbers");
    found.lines().map(str::to_owned).collect()
}

/// Returns whether user `nobody` can trace a process. Reading its environment needs the same permission.
fn is_traceable_by_nobody(process: &str) -> bool {
    let mut read = Command::new("setpriv");
    read.args(["--reuid=nobody", "--regid=nogroup", "--clear-groups", "cat"]);
    read.arg(format!("/proc/{process}/environ")).output().expect("setpriv").status.success()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_hadoop_client_fails_the_task() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &["--hadoop_home=/no/hadoop"]).await;
    master.launch(fetching("t", "s3a://bucket/file")).await;
    let status = master.wait_state("t", TaskFailed).await;
    let cause = "cannot run '/no/hadoop/bin/hadoop'";
    assert!(status.message().contains(cause), "{}", status.message());
}
