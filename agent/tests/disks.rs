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
use crate::support::containers::{can_make_namespaces, in_container, sandbox};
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
async fn what_is_fetched_never_fills_the_disk() {
    if !can_make_namespaces() {
        return;
    }
    let disk = Disk::mount("size=200m,nr_inodes=10000");
    let files_of_others = tempfile::tempdir().expect("a temporary directory");
    let large = files_of_others.path().join("large");
    File::create(&large).and_then(|file| file.set_len(1 << 30)).expect("a hole");
    let [wide, deep] = ["wide.tar", "deep.tar"].map(|name| files_of_others.path().join(name));
    pack(&wide, (0..20_000).map(|number| number.to_string()));
    pack(&deep, (0..100).map(|number| format!("{number}{}", "/d".repeat(200))));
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
    // Nor is anything fetched that others have in their sandboxes.
    let secret = sandbox(&work, "after deep").join("hostname");
    master.launch(fetching("thief", secret)).await;
    let status = master.wait_state("thief", TaskFailed).await;
    assert!(
        status.message().contains("the file is in a private directory of the agent"),
        "{}",
        status.message()
    );
    // Tasks may take all files that the disk can hold: then sandboxes go soon.
    let age = || {
        let age = get(agent.port, "/metrics/snapshot").json();
        age["slave/executor_directory_max_allowed_age_secs"].as_f64().expect("a number")
    };
    assert!(age() > 0.0);
    for number in 0..9_500 {
        File::create(disk.0.path().join(number.to_string())).expect("made");
    }
    assert!(age() <= 0.0, "{}", age());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shim_that_has_no_room_for_its_claim_says_so() {
    if !can_make_namespaces() {
        return;
    }
    // one page, which what is to be run takes
    let (run, work) = (Disk::mount("size=4k"), tempfile::tempdir().expect("a directory"));
    let flag = format!("--runtime_dir={}", run.0.path().display());
    let (master, _agent) = connected(work.path(), &[&flag]).await;
    master.launch(task("t", "true")).await;
    let status = master.wait_state("t", TaskFailed).await;
    assert!(status.message().contains("shim failed: No space left"), "{}", status.message());
}

/// An archive of empty files.
fn pack(file: &Path, names: impl Iterator<Item = String>) {
    let mut builder = tar::Builder::new(File::create(file).expect("made"));
    for name in names {
        let mut header = tar::Header::new_gnu();
        header.set_size(0);
        header.set_mode(0o644);
        builder.append_data(&mut header, name, &[][..]).expect("packed");
    }
    builder.finish().expect("packed");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_that_has_no_room_takes_none() {
    if !can_make_namespaces() || !crate::support::busybox::can_be_had(&[BUSYBOX]) {
        return;
    }
    let disk = Disk::mount("size=40m");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let work = disk.0.path().join("agent");
    let registry = format!("--docker_registry={}", images.path().display());
    let (master, _agent) = connected(&work, &["--isolation=filesystem/linux", &registry]).await;
    // A twentieth stays free, and half of what busybox needs.
    let free = statvfs(disk.0.path()).map(|disk| disk.blocks_available() * disk.fragment_size());
    let filler = vec![1; free.expect("a disk") as usize - (3 << 20)];
    fs::write(disk.0.path().join("filler"), filler).expect("written");
    master.launch(in_container(task("image", "true"), &image("tiny:1"))).await;
    let status = master.wait_state("image", TaskFailed).await;
    assert!(status.message().contains("not enough free disk space"), "{}", status.message());
    assert!(files(&work.join("images/partial")).is_empty());
    assert!(files(&work.join("images/layers")).is_empty());
    // The checkpoint takes its room by the megabyte, and may have taken the one that was to spare.
    fs::remove_file(disk.0.path().join("filler")).expect("removed");
    master.launch(in_container(task("next", "true"), &image("tiny:1"))).await;
    master.wait_state("next", TaskFinished).await;
}

/// Begins to send a file, and does not go on.
fn begin_to_send(server: &TcpListener) -> TcpStream {
    let (mut stream, _) = server.accept().expect("the fetcher comes");
    assert!(stream.read(&mut [0; 1024]).expect("a request") > 0);
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\npart").expect("sent");
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn what_comes_in_part_goes_with_who_waited_for_it() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let server = TcpListener::bind("127.0.0.1:0").expect("a port");
    let uri = format!("http://{}/file", server.local_addr().expect("an address"));
    master.launch(fetching("hanging", uri)).await;
    let _first = begin_to_send(&server);
    let place = || sandbox(work.path(), "hanging").canonicalize().expect("a sandbox");
    let has_begun = || fs::read(place().join("file")).is_ok_and(|it| it == b"part").then_some(());
    poll("a part of it", has_begun);
    let old = place();
    agent.restart();
    let _second = begin_to_send(&server);
    poll("another part of it", has_begun);
    assert_ne!(place(), old);
    poll("the end of the first", || (!old.exists()).then_some(()));
    master.kill("hanging", None).await;
    master.wait_state("hanging", TaskKilled).await;
    assert_eq!(files(&place()), ["stderr", "stdout"]);
}

/// Stands for Hadoop's client: it brings a file of this machine and says who it is, or hangs with all that it has started,
/// for so many seconds.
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
async fn hadoops_client_brings_what_the_agent_does_not_know() {
    if !can_make_namespaces() {
        return;
    }
    let disk = Disk::mount("size=200m");
    let home = hadoop();
    let file = home.path().join("file");
    fs::write(&file, "new\n").expect("written");
    let work = disk.0.path().join("agent");
    let given = format!("--hadoop_home={}", home.path().display());
    let (master, _agent) = connected(&work, &[&given]).await;
    let fetching = |id: &str, path: &Path| {
        let mut task = fetching(id, format!("hdfs://name:8020{}", path.display()));
        let command = task.command.as_mut().expect("a command");
        command.user = Some("nobody".to_owned());
        command.value = Some("cat file".to_owned());
        command.uris[0].cache = Some(true);
        task
    };
    // the second finds it kept
    for id in ["first", "second"] {
        master.launch(fetching(id, &file)).await;
        master.wait_state(id, TaskFinished).await;
        let output = fs::read_to_string(sandbox(&work, id).join("stdout"));
        assert_eq!(output.expect("output"), "new\nnobody\n");
        let _ = fs::remove_file(&file);
    }
    let seconds = 1_000_000 + std::process::id();
    for (id, why) in [("missing", "No such file"), ("fills", "not enough free disk space")] {
        master.launch(fetching(id, &home.path().join(format!("{id}.{seconds}")))).await;
        let status = master.wait_state(id, TaskFailed).await;
        assert!(status.message().contains(why), "{}", status.message());
    }
    master.launch(fetching("hangs", &home.path().join(format!("hangs.{seconds}")))).await;
    let client = poll("a client that hangs", || Some(asleep(seconds)).filter(|it| it.len() == 2));
    for process in client {
        assert!(!may_nobody_take_over(&process), "it is outside of the container's limits");
    }
    master.kill("hangs", None).await;
    master.wait_state("hangs", TaskKilled).await;
    poll("the end of all that it started", || asleep(seconds).is_empty().then_some(()));
    poll("an end without traces", || files(&work.join("containers")).is_empty().then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_brings_nothing_is_ended() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (home, seconds) = (hadoop(), 2_000_000 + std::process::id());
    let given = format!("--hadoop_home={}", home.path().display());
    let (master, _agent) = connected(work.path(), &[&given, "--fetcher_stall_timeout=1secs"]).await;
    master.launch(fetching("t", format!("hdfs://name/hangs.{seconds}"))).await;
    let status = master.wait_state("t", TaskFailed).await;
    assert!(status.message().contains("less than one byte per second"), "{}", status.message());
    poll("the end of all that it started", || asleep(seconds).is_empty().then_some(()));
}

/// A directory with the client.
fn hadoop() -> tempfile::TempDir {
    let open = || Permissions::from_mode(0o755);
    let home = tempfile::Builder::new().permissions(open()).tempdir().expect("a directory");
    let program = home.path().join("bin/hadoop");
    fs::create_dir(home.path().join("bin")).expect("made");
    fs::write(&program, CLIENT).expect("written");
    fs::set_permissions(program, open()).expect("changed");
    home
}

/// The processes that sleep for so long.
fn asleep(seconds: u32) -> Vec<String> {
    let found = Command::new("pgrep").args(["-f", &format!("^sleep {seconds}$")]).output();
    let found = String::from_utf8(found.expect("pgrep").stdout).expect("numbers");
    found.lines().map(str::to_owned).collect()
}

/// The kernel lets the same read a process's environment and trace it.
fn may_nobody_take_over(process: &str) -> bool {
    let mut read = Command::new("setpriv");
    read.args(["--reuid=nobody", "--regid=nogroup", "--clear-groups", "cat"]);
    read.arg(format!("/proc/{process}/environ")).output().expect("setpriv").status.success()
}

#[tokio::test(flavor = "multi_thread")]
async fn who_has_no_client_is_told_so() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &["--hadoop_home=/no/hadoop"]).await;
    master.launch(fetching("t", "s3a://bucket/file")).await;
    let status = master.wait_state("t", TaskFailed).await;
    let why = "cannot run '/no/hadoop/bin/hadoop'";
    assert!(status.message().contains(why), "{}", status.message());
}
