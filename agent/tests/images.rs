//! Tests of tasks with container images. Requires root and busybox-static.

use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;

use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished};
use serde_json::json;

use crate::support;
use crate::support::busybox::{BUSYBOX, can_be_had, image, save, save_deep, save_with};
use crate::support::containers::{in_container, output, sandbox};
use crate::support::http::post;
use crate::support::{AgentProcess, FakeMaster, poll, task};

pub(crate) async fn connected(work: &Path, registry: &str) -> (FakeMaster, AgentProcess) {
    connected_with(work, registry, &[]).await
}

async fn connected_with(work: &Path, registry: &str, more: &[&str]) -> (FakeMaster, AgentProcess) {
    let registry = format!("--docker_registry={registry}");
    let own = ["--isolation=filesystem/linux,namespaces/pid,namespaces/ipc", &registry];
    support::connected(work, &[&own, more].concat()).await
}

/// A task that leaves it to its image what to run.
pub(crate) fn without_command(id: &str, arguments: &[&str]) -> v1::TaskInfo {
    let mut task = task(id, "");
    let arguments = arguments.iter().map(|it| (*it).to_owned()).collect();
    task.command = Some(v1::CommandInfo { shell: Some(false), arguments, ..Default::default() });
    task
}

/// semantics 267
#[tokio::test(flavor = "multi_thread")]
async fn a_task_finds_the_files_of_its_image_and_no_others() {
    if can_be_had(&[BUSYBOX]) {
        check_files("overlay", 2).await;
        check_files("copy", 1).await;
    }
}

/// Runs tasks in an image of which the agent keeps so many directories.
async fn check_files(backend: &str, directories: usize) {
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = images.path().to_str().expect("a path");
    let backend = format!("--image_provisioner_backend={backend}");
    let (master, agent) = connected_with(work.path(), registry, &[&backend]).await;
    let script = "pwd; echo $GREETING $MESOS_SANDBOX; busybox cat word; busybox ls; busybox ls /; \
                  echo mine > $MESOS_SANDBOX/file; echo new > word; echo x > /dev/null; \
                  echo > /proc/sys/kernel/pid_max; exit 0";
    // the second finds nothing of what the first has changed
    for id in ["first", "second"] {
        master.launch(in_container(task(id, script), &image("tiny:1"))).await;
        master.wait_state(id, TaskFinished).await;
        let expected = "/etc\nhi /mnt/mesos/sandbox\nhello\nhostname\nhosts\npasswd\nresolv.conf\nword\n\
                        bin\ndev\netc\nmnt\nproc\nsys\n";
        assert_eq!(output(work.path(), id), expected);
        assert!(sandbox(work.path(), id).join("file").exists());
        let errors = std::fs::read_to_string(sandbox(work.path(), id).join("stderr"));
        assert!(errors.expect("errors").contains("Read-only file system"));
    }
    let layers = || std::fs::read_dir(work.path().join("images/layers")).expect("layers").count();
    assert_eq!(layers(), directories);
    let prune = json!({ "type": "PRUNE_IMAGES" });
    poll("the end of what they changed", || {
        let left = std::fs::read_dir(work.path().join("run")).expect("a directory").count();
        (left == 0).then_some(())
    });
    // it may be forgotten a moment later
    poll("an image that nobody needs", || {
        assert_eq!(post(agent.port, "/api/v1", &prune).status, 200);
        (layers() == 0).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn images_may_be_closed_to_changes() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let (registry, bind) =
        (images.path().to_str().expect("a path"), "--image_provisioner_backend=bind");
    let (master, _agent) = connected_with(work.path(), registry, &[bind]).await;
    let script = "busybox cat word; busybox ls; echo x > word || echo closed; \
                  echo mine > $MESOS_SANDBOX/file; echo x > /dev/null && echo open";
    master.launch(in_container(task("t", script), &image("tiny:1"))).await;
    master.wait_state("t", TaskFinished).await;
    assert_eq!(
        output(work.path(), "t"),
        "hello\nhostname\nhosts\npasswd\nresolv.conf\nword\nclosed\nopen\n"
    );
}

/// Nor does its disk hold what overlayfs says of layers.
#[tokio::test(flavor = "multi_thread")]
async fn an_agent_whose_disk_is_an_overlay_copies_images() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let disk = Overlay::mount();
    let work = disk.0.path().join("merged/agent");
    let (master, _agent) = connected(&work, images.path().to_str().expect("a path")).await;
    master.launch(in_container(task("t", "busybox cat word; busybox ls"), &image("tiny:1"))).await;
    master.wait_state("t", TaskFinished).await;
    assert_eq!(output(&work, "t"), "hello\nhostname\nhosts\npasswd\nresolv.conf\nword\n");
    let flags = ["--isolation=filesystem/linux", "--image_provisioner_backend=overlay"];
    let why = AgentProcess::failure(&master, &disk.0.path().join("merged/other"), &flags);
    assert!(why.contains("backend=overlay on this host"), "{why}");
}

/// A file system as agents in containers have it.
struct Overlay(tempfile::TempDir);

impl Overlay {
    fn mount() -> Self {
        let place = tempfile::tempdir().expect("a temporary directory");
        let [lower, upper, work, merged] = ["lower", "upper", "work", "merged"].map(|name| {
            let directory = place.path().join(name);
            std::fs::create_dir(&directory).expect("made");
            directory.display().to_string()
        });
        let options = format!("lowerdir={lower},upperdir={upper},workdir={work}");
        let (kind, flags) = (Some("overlay"), nix::mount::MsFlags::empty());
        nix::mount::mount(kind, &*merged, kind, flags, Some(&*options)).expect("mounted");
        Self(place)
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        let merged = self.0.path().join("merged");
        let _ = nix::mount::umount2(&merged, nix::mount::MntFlags::MNT_DETACH);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_was_cut_off_leaves_nothing() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let (registry, copy) =
        (images.path().to_str().expect("a path"), "--image_provisioner_backend=copy");
    let (master, mut agent) = connected_with(work.path(), registry, &[copy]).await;
    master.launch(in_container(task("first", "exit 0"), &image("tiny:1"))).await;
    master.wait_state("first", TaskFinished).await;
    let kept = std::fs::read_dir(work.path().join("images/layers")).expect("listed").flatten();
    // Whoever copies this waits for somebody who writes it.
    let stall = kept.map(|it| it.path().join("stall")).next().expect("an image");
    nix::unistd::mkfifo(&stall, nix::sys::stat::Mode::S_IRWXU).expect("made");
    master.launch(in_container(task("second", "busybox cat word"), &image("tiny:1"))).await;
    let run = || std::fs::read_dir(work.path().join("run")).expect("listed").flatten();
    poll("a copy", || run().find(|it| it.path().join("root/copy").exists()));
    agent.kill();
    std::fs::remove_file(stall).expect("removed");
    agent.restart();
    master.wait_state("second", TaskFinished).await;
    assert_eq!(output(work.path(), "second"), "hello\n");
    poll("the end of both copies", || (run().count() == 0).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn who_has_an_image_shares_memory_with_its_group_too() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    let makes = "cd /dev/shm; echo hello > draft; busybox mv draft word; exit 0";
    let finds = "cd /dev/shm; while [ ! -e word ]; do sleep 0.01; done; cat word";
    let makes = in_container(task("makes", makes), &image("tiny:1"));
    master.launch_group("pod", vec![makes, task("finds", finds)]).await;
    master.wait_state("finds", TaskFinished).await;
    let said = std::fs::read_to_string(sandbox(work.path(), "pod").join("tasks/finds/stdout"));
    assert_eq!(said.expect("output"), "hello\n");
}

/// Docker makes up to 127, and some of them twice.
#[tokio::test(flavor = "multi_thread")]
async fn an_image_may_have_many_layers() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save_deep(&images.path().join("tiny:1.tar"), 125);
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    master.launch(in_container(task("t", "busybox cat number word"), &image("tiny:1"))).await;
    master.wait_state("t", TaskFinished).await;
    assert_eq!(output(work.path(), "t"), "4hello\n");
}

/// gaps 66
#[tokio::test(flavor = "multi_thread")]
async fn images_know_what_they_run() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    save(&images.path().join("spoilt:latest.tar"), |layer| layer[600] ^= 1);
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    // before the layers are known by another name
    for (name, why) in [
        ("spoilt", "digest mismatch: got sha256:"),
        ("moon", "cannot find moon:latest.tar"),
        ("a b", "invalid image name"),
    ] {
        master.launch(in_container(task(name, "true"), &image(name))).await;
        let status = master.wait_state(name, TaskFailed).await;
        assert!(status.message().contains(why), "{}", status.message());
    }
    let docker = json!({ "type": "DOCKER", "docker": { "image": "tiny:1" } });
    for (id, arguments, container, expected) in [
        ("silent", &[][..], image("tiny:1"), "from cmd\n"),
        ("says", &["a", "b"][..], image("tiny:1"), "a b\n"),
        ("docker", &[][..], docker, "from cmd\n"),
    ] {
        master.launch(in_container(without_command(id, arguments), &container)).await;
        master.wait_state(id, TaskFinished).await;
        assert_eq!(output(work.path(), id), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn images_may_give_up_being_root() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save_with(&json!({ "User": "app" }), &images.path().join("tiny:1.tar"));
    // as earlier agents left it
    let kept = work.path().join("images");
    std::fs::DirBuilder::new().mode(0o755).create(&kept).expect("made");
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    let mode = kept.metadata().expect("a directory").mode();
    assert_eq!(mode & 0o777, 0o700, "setuid programs of images are not for everybody");
    for (id, user, expected) in [("image", None, "1234 5678\n"), ("task", Some("root"), "0 0\n")] {
        let script = "echo $(busybox id -u) $(busybox id -g); : > $MESOS_SANDBOX/file";
        let mut task = in_container(task(id, script), &image("tiny:1"));
        task.command.as_mut().expect("a command").user = user.map(str::to_owned);
        master.launch(task).await;
        master.wait_state(id, TaskFinished).await;
        assert_eq!(output(work.path(), id), expected);
        assert!(sandbox(work.path(), id).join("file").exists(), "the sandbox is its own");
    }
}

/// What a process has open may lead anywhere: whoever made it came from outside.
#[tokio::test(flavor = "multi_thread")]
async fn no_process_in_an_image_leads_out_of_it() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let secret = images.path().join("secret");
    std::fs::write(&secret, "").expect("written");
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    let script = format!(
        "for way in /proc/[0-9]*/fd/* /proc/[0-9]*/cwd /proc/[0-9]*/root; do up=$way; \
         for step in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16; do up=$up/..; \
         if [ -e $up{} ]; then echo $way; fi; done; done; echo looked",
        secret.display()
    );
    let mut with_terminal = image("tiny:1");
    with_terminal["tty_info"] = json!({ "window_size": { "rows": 30, "columns": 100 } });
    for (id, container) in [("plain", image("tiny:1")), ("terminal", with_terminal)] {
        master.launch(in_container(task(id, &script), &container)).await;
        master.wait_state(id, TaskFinished).await;
        assert_eq!(output(work.path(), id).trim_end(), "looked", "{id}");
    }
}

/// The first process of a container runs the agent's own program, and root may trace it.
#[tokio::test(flavor = "multi_thread")]
async fn nobody_in_an_image_changes_the_program_of_the_agent() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    let file = "/proc/1/exe";
    let script = format!(
        "[ -s {file} ] && echo reached; chmod 755 {file} && echo mode; touch {file} && echo time; exit 0"
    );
    master.launch(in_container(task("root", &script), &image("tiny:1"))).await;
    master.wait_state("root", TaskFinished).await;
    assert_eq!(output(work.path(), "root"), "reached\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_find_their_terminal_and_directory() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    // Images may name a directory that they lack, as builders other than Docker let them.
    let said = json!({ "User": "app", "WorkingDir": "/srv/../srv/no/such" });
    save_with(&said, &images.path().join("tiny:1.tar"));
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    let script =
        "pwd; busybox tty; busybox stty size; echo a > /dev/console; echo b > $(busybox tty)";
    let mut container = image("tiny:1");
    container["tty_info"] = json!({ "window_size": { "rows": 30, "columns": 100 } });
    master.launch(in_container(task("t", script), &container)).await;
    master.wait_state("t", TaskFinished).await;
    let expected = "/srv/no/such\r\n/dev/pts/0\r\n30 100\r\na\r\nb\r\n";
    assert_eq!(output(work.path(), "t"), expected);
}

/// gaps 65
#[tokio::test(flavor = "multi_thread")]
async fn checks_run_in_the_image_too() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    let mut checked = in_container(task("checked", "busybox sleep 1000"), &image("tiny:1"));
    // what it looks for is nowhere else, and its parent is not the machine's
    let command =
        "busybox test $(busybox cat word)$GREETING = hellohi && busybox kill -0 1 && exit 42";
    let check = json!({
        "type": "COMMAND",
        "command": { "command": { "value": command } },
        "delay_seconds": 0,
        "interval_seconds": 0.1,
    });
    checked.check =
        Some(protocol::json::from_slice(check.to_string().as_bytes()).expect("a check"));
    master.launch(checked).await;
    let told = |heard: &support::Heard| {
        let mut statuses = heard.statuses("checked").into_iter();
        statuses.find_map(|status| status.check_status?.command?.exit_code)
    };
    assert_eq!(master.wait_for("a result", told).await, 42);
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_that_the_operator_allows_are_found_in_images() {
    if !can_be_had(&[BUSYBOX]) || !support::cgroups::can_be_had() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let flags = [
        "--isolation=cgroups/devices,filesystem/linux,docker/runtime",
        r#"--allowed_devices={"allowed_devices":[{"device":{"path":"/dev/kmsg"},"access":{"read":true}}]}"#,
        &format!("--docker_registry={}", images.path().display()),
    ];
    let (master, _agent) = support::connected(work.path(), &flags).await;
    master.launch(in_container(task("reads", ": < /dev/kmsg"), &image("tiny:1"))).await;
    master.wait_state("reads", TaskFinished).await;
}
