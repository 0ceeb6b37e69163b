//! Tests of tasks with container images. Requires root and busybox-static.

use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;

use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished};
use serde_json::json;

use crate::support;
use crate::support::busybox::{BUSYBOX, image, is_available, save, save_deep, save_with};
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

/// Builds a task that runs the image's default command.
pub(crate) fn without_command(id: &str, arguments: &[&str]) -> v1::TaskInfo {
    let mut task = task(id, "");
    let arguments = arguments.iter().map(|it| (*it).to_owned()).collect();
    task.command = Some(v1::CommandInfo { shell: Some(false), arguments, ..Default::default() });
    task
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_sees_only_the_files_of_its_image() {
    if is_available(&[BUSYBOX]) {
        check_files("overlay", 2).await;
        check_files("copy", 1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn root_cannot_change_the_modes_of_the_hosts_proc_entries() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    // Each entry gets the mode that it has, so a failure of this test leaves the host as it was. Masks are other filesystems.
    let script = "cd /proc; for it in [a-z]* sysvipc/*; do test -L $it && continue; \
                  test $(busybox stat -f -c %T $it) = proc || continue; \
                  busybox chmod $(busybox stat -c %a $it) $it 2>/dev/null && echo changed $it || last=$it; done; \
                  echo $last; echo 900 > self/oom_score_adj && busybox grep -c MemTotal meminfo";
    master.launch(in_container(task("root", script), &image("tiny:1"))).await;
    master.wait_state("root", TaskFinished).await;
    assert_eq!(output(work.path(), "root"), "sysvipc/shm\n1\n");
}

/// Runs tasks in an image, which the backend stores in `directories` directories.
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
    // The second task does not see the first task's changes.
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
    poll("removal of the writable layers", || {
        let left = std::fs::read_dir(work.path().join("run")).expect("a directory").count();
        (left == 0).then_some(())
    });
    // The agent may release the image slightly later.
    poll("removal of the unused image", || {
        assert_eq!(post(agent.port, "/api/v1", &prune).status, 200);
        (layers() == 0).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bind_backend_is_read_only() {
    if !is_available(&[BUSYBOX]) {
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

/// Such a filesystem cannot store overlayfs whiteouts either.
#[tokio::test(flavor = "multi_thread")]
async fn an_agent_on_overlayfs_uses_the_copy_backend() {
    if !is_available(&[BUSYBOX]) {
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
    let cause = AgentProcess::failure(&master, &disk.0.path().join("merged/other"), &flags);
    assert!(cause.contains("backend=overlay on this host"), "{cause}");
}

/// An overlay filesystem, like the root of a containerized agent.
struct Overlay(tempfile::TempDir);

impl Overlay {
    fn mount() -> Self {
        let root = tempfile::tempdir().expect("a temporary directory");
        let [lower, upper, work, merged] = ["lower", "upper", "work", "merged"].map(|name| {
            let directory = root.path().join(name);
            std::fs::create_dir(&directory).expect("created");
            directory.display().to_string()
        });
        let options = format!("lowerdir={lower},upperdir={upper},workdir={work}");
        let (kind, flags) = (Some("overlay"), nix::mount::MsFlags::empty());
        nix::mount::mount(kind, &*merged, kind, flags, Some(&*options)).expect("mounted");
        Self(root)
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        let merged = self.0.path().join("merged");
        let _ = nix::mount::umount2(&merged, nix::mount::MntFlags::MNT_DETACH);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_copy_is_cleaned_up() {
    if !is_available(&[BUSYBOX]) {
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
    let store = std::fs::read_dir(work.path().join("images/layers")).expect("listed").flatten();
    // Copying a FIFO blocks until it has a writer.
    let stall = store.map(|it| it.path().join("stall")).next().expect("an image");
    nix::unistd::mkfifo(&stall, nix::sys::stat::Mode::S_IRWXU).expect("created");
    master.launch(in_container(task("second", "busybox cat word"), &image("tiny:1"))).await;
    let run = || std::fs::read_dir(work.path().join("run")).expect("listed").flatten();
    poll("a copy", || run().find(|it| it.path().join("root/copy").exists()));
    agent.kill();
    std::fs::remove_file(stall).expect("removed");
    agent.restart();
    master.wait_state("second", TaskFinished).await;
    assert_eq!(output(work.path(), "second"), "hello\n");
    poll("removal of both copies", || (run().count() == 0).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_with_an_image_shares_dev_shm_with_its_group() {
    if !is_available(&[BUSYBOX]) {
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
    let text = std::fs::read_to_string(sandbox(work.path(), "pod").join("tasks/finds/stdout"));
    assert_eq!(text.expect("output"), "hello\n");
}

/// Docker allows up to 127 layers, and layers may repeat.
#[tokio::test(flavor = "multi_thread")]
async fn an_image_may_have_many_layers() {
    if !is_available(&[BUSYBOX]) {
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

#[tokio::test(flavor = "multi_thread")]
async fn the_default_command_of_an_image_is_used() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    save(&images.path().join("spoilt:latest.tar"), |layer| layer[600] ^= 1);
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    // Runs first, before the layers are cached under another image name.
    for (name, cause) in [
        ("spoilt", "digest mismatch: got sha256:"),
        ("moon", "cannot find moon:latest.tar"),
        ("a b", "invalid image name"),
    ] {
        master.launch(in_container(task(name, "true"), &image(name))).await;
        let status = master.wait_state(name, TaskFailed).await;
        assert!(status.message().contains(cause), "{}", status.message());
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
async fn the_user_of_an_image_applies_unless_the_task_sets_one() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save_with(&json!({ "User": "app" }), &images.path().join("tiny:1.tar"));
    // An existing store that everyone can read.
    let store = work.path().join("images");
    std::fs::DirBuilder::new().mode(0o755).create(&store).expect("created");
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    let mode = store.metadata().expect("a directory").mode();
    assert_eq!(mode & 0o777, 0o700, "setuid programs of images must not be world-accessible");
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

/// File descriptors inherited from the host could lead out of the image.
#[tokio::test(flavor = "multi_thread")]
async fn proc_links_do_not_lead_out_of_an_image() {
    if !is_available(&[BUSYBOX]) {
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

/// A container's init process runs the agent's executable, and root may trace it.
#[tokio::test(flavor = "multi_thread")]
async fn containers_cannot_modify_the_agent_executable() {
    if !is_available(&[BUSYBOX]) {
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
async fn the_terminal_and_working_directory_are_set_up_in_an_image() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    // Builders other than Docker allow a working directory that the image lacks.
    let text = json!({ "User": "app", "WorkingDir": "/srv/../srv/no/such" });
    save_with(&text, &images.path().join("tiny:1.tar"));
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

#[tokio::test(flavor = "multi_thread")]
async fn checks_run_in_the_image_too() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let (master, _agent) = connected(work.path(), images.path().to_str().expect("a path")).await;
    let mut checked = in_container(task("checked", "busybox sleep 1000"), &image("tiny:1"));
    // The file exists only in the image, and PID 1 must be the container's.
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
    let result = |received: &support::Received| {
        let mut statuses = received.statuses("checked").into_iter();
        statuses.find_map(|status| status.check_status?.command?.exit_code)
    };
    assert_eq!(master.wait_for("a result", result).await, 42);
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_that_the_operator_allows_are_found_in_images() {
    if !is_available(&[BUSYBOX]) || !support::cgroups::is_available() {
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
