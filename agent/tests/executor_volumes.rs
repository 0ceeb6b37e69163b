//! Tests of persistent volumes attached to a running custom executor. The test acts as the executor and inspects its
//! container through sessions.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskRunning};
use serde_json::{Value, json};

use crate::support::busybox::{self, BUSYBOX, image, save};
use crate::support::containers::{can_create_namespaces, in_container, sandbox};
use crate::support::executor::{call, connect, custom, send_update, update};
use crate::support::http::{Subscription, get, post};
use crate::support::outcome::{launch_error, output_of};
use crate::support::session::Output;
use crate::support::{AgentProcess, FakeMaster, connected, default_executor, poll, task};

const LINUX: &str = "--isolation=filesystem/linux";

pub(crate) fn volume(id: &str, path: &str, mode: &str) -> v1::Resource {
    let volume = json!({
        "name": "disk",
        "type": "SCALAR",
        "scalar": { "value": 8 },
        "reservations": [{ "type": "DYNAMIC", "role": "r" }],
        "disk": { "persistence": { "id": id }, "volume": { "container_path": path, "mode": mode } },
    });
    protocol::json::from_slice(volume.to_string().as_bytes()).expect("a volume")
}

fn work_dir() -> tempfile::TempDir {
    let open = fs::Permissions::from_mode(0o755);
    tempfile::Builder::new().permissions(open).tempdir().expect("a temporary directory")
}

/// A running executor with the task `first`, which uses the volume `first`.
struct Executor {
    stream: Subscription,
    agent: AgentProcess,
    master: FakeMaster,
    info: Box<v1::ExecutorInfo>,
    user: String,
    work: tempfile::TempDir,
}

impl Executor {
    async fn start(flags: &[&str], container: &Value, user: &str) -> Self {
        let work = work_dir();
        let (master, agent) = connected(work.path(), flags).await;
        let mut first = custom("first", "exec sleep 1000");
        first.resources.push(volume("first", "first", "RW"));
        let info = first.executor.as_mut().expect("an executor");
        info.container = in_container(task("x", ""), container).container;
        info.command.as_mut().expect("a command").user = Some(user.to_owned());
        let info = Box::new(info.clone());
        master.launch(first).await;
        let stream = connect(&agent, &json!({}));
        let executor = Self { stream, agent, master, info, user: user.to_owned(), work };
        executor.accept_task("first").await;
        executor
    }

    fn task(&self, id: &str, volume: v1::Resource) -> v1::TaskInfo {
        let mut task = v1::TaskInfo { executor: Some(*self.info.clone()), ..custom(id, "") };
        task.resources.push(volume);
        task
    }

    async fn accept_task(&self, id: &str) {
        assert_eq!(self.stream.expect("LAUNCH")["launch"]["task"]["task_id"]["value"], id);
        send_update(&self.agent, &self.stream, id, "TASK_RUNNING");
        self.master.wait_state(id, TaskRunning).await;
    }

    async fn launch(&self, id: &str, volume: v1::Resource) {
        self.master.launch(self.task(id, volume)).await;
        self.accept_task(id).await;
    }

    async fn finish(&self, id: &str) {
        send_update(&self.agent, &self.stream, id, "TASK_FINISHED");
        self.master.wait_state(id, TaskFinished).await;
    }

    /// Runs a script in the executor's container and returns its output.
    fn run(&self, script: &str) -> String {
        // The test may have subscribed before the container started or had a sandbox.
        let runs = || get(self.agent.port, "/containers").text().contains("executor_pid");
        poll("its container", || runs().then_some(()));
        let id = fs::read_link(sandbox(self.work.path(), "e")).expect("a sandbox");
        let own = uuid::Uuid::new_v4().to_string();
        let path = [id.to_str().expect("text"), &own];
        Output::of_user(self.agent.port, &path, &self.user, &format!("cd $MESOS_SANDBOX; {script}"))
    }

    /// Waits until a volume is detached from the container.
    fn wait_detached(&self, id: &str, path: &str) {
        let script = format!("[ -L {path} ] || grep -q roles/r/{id} /proc/mounts || echo gone");
        poll("volume detachment", || (self.run(&script) == "gone\n").then_some(()));
    }
}

async fn check(flags: &[&str], container: &Value) {
    let mut executor = Executor::start(flags, container, "nobody").await;
    executor.launch("second", volume("second", "deep/data", "RW")).await;
    assert_eq!(
        executor.run("echo mine > deep/data/word && echo too > first/word && echo ok"),
        "ok\n"
    );
    executor.finish("first").await;
    executor.wait_detached("first", "first");
    // A restarted agent must recover the attached volumes and keep an owner that a task has set.
    let second = executor.work.path().join("volumes/roles/r/second");
    std::os::unix::fs::chown(&second, Some(1), None).expect("chown");
    executor.agent.restart();
    executor.master.wait_connected(2).await;
    executor.stream = connect(&executor.agent, &json!({}));
    executor.launch("third", volume("first", "again", "RW")).await;
    assert_eq!(executor.run("cat again/word deep/data/word"), "too\nmine\n");
    assert_eq!(fs::metadata(&second).expect("a volume").uid(), 1);
    executor.finish("second").await;
    executor.wait_detached("second", "deep/data");
    let mut next = task("next", "cat data/word");
    next.resources.push(volume("second", "data", "RW"));
    assert_eq!(output_of(&executor.master, executor.work.path(), next).await, "mine\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_attach_and_detach_as_symlinks() {
    if can_create_namespaces() {
        check(&[], &json!({})).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_attach_and_detach_in_a_mount_namespace() {
    if can_create_namespaces() {
        check(&["--isolation=filesystem/linux,namespaces/pid"], &json!({})).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_attach_and_detach_with_a_read_only_root() {
    if can_create_namespaces() {
        check(&["--isolation=filesystem/linux,filesystem/strict"], &json!({})).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_attach_and_detach_in_an_image() {
    if busybox::is_available(&[BUSYBOX]) {
        let images = tempfile::tempdir().expect("a temporary directory");
        save(&images.path().join("tiny:1.tar"), |_| ());
        let registry = format!("--docker_registry={}", images.path().display());
        check(&[LINUX, &registry], &image("tiny:1")).await;
    }
}

/// The work directory is under `/tmp`, which is private, so the container can redirect the path to it.
#[tokio::test(flavor = "multi_thread")]
async fn mount_points_are_never_created_on_the_host() {
    if !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    let flags = ["--isolation=filesystem/linux,filesystem/strict"];
    let executor = Executor::start(&flags, &json!({}), "root").await;
    let victim = tempfile::tempdir_in("/run").expect("a temporary directory");
    let (work, target) = (executor.work.path().display(), victim.path().display());
    let script = format!(
        "busybox umount -l {work} && mkdir -p {work}/volumes/roles && ln -s {target} {work}/volumes/roles/r && echo ok"
    );
    assert_eq!(executor.run(&script), "ok\n");
    let text = launch_error(&executor.master, executor.task("t", volume("v", "data", "RW"))).await;
    assert!(text.contains("cannot create a mount point in"), "{text}");
    assert_eq!(fs::read_dir(&victim).expect("listed").count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_attach_failure_fails_only_its_task() {
    if !can_create_namespaces() {
        return;
    }
    let executor = Executor::start(&[LINUX], &json!({}), "root").await;
    let outside = tempfile::tempdir().expect("a temporary directory");
    executor.run(&format!("mkdir -p taken/x empty; ln -s {} out", outside.path().display()));
    for (id, volume, cause) in [
        ("taken", volume("v", "taken", "RW"), "has a path that is already in use"),
        ("out", volume("v", "out/data", "RW"), "cannot use the persistent volume v"),
        ("up", volume("v", "../data", "RW"), "not inside the sandbox"),
        ("absolute", volume("v", "/mnt", "RW"), "must be relative"),
        ("mode", volume("first", "other", "RO"), "with a different mode"),
    ] {
        let text = launch_error(&executor.master, executor.task(id, volume)).await;
        assert!(text.contains(cause), "{id}: {text}");
    }
    assert_eq!(fs::read_dir(&outside).expect("listed").count(), 0);
    executor.launch("reads", volume("v", "empty", "RO")).await;
    let script =
        "[ -d empty/ ] && ! touch empty/x && ! touch empty/../x && touch first/x && echo ok";
    assert_eq!(executor.run(script), "ok\n");
    assert!(
        !executor.master.received.lock().expect("a lock").states("first").contains(&TaskFailed)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_are_reusable_after_a_kill_during_attachment() {
    if !can_create_namespaces() {
        return;
    }
    let executor = Executor::start(&[LINUX], &json!({}), "root").await;
    let volumes = (0..40).map(|number| format!("v{number}")).map(|id| volume(&id, &id, "RW"));
    let mut killed = executor.task("killed", volume("last", "last", "RW"));
    killed.resources.splice(..0, volumes);
    let mut next = task("next", "for it in v* last; do touch $it/x || exit 1; done");
    next.resources.clone_from(&killed.resources);
    next.command.as_mut().expect("a command").user = Some("nobody".to_owned());
    executor.master.launch(killed).await;
    executor.master.kill("killed", None).await;
    // The task may reach the executor before the kill does.
    let ended = json!({ "update": { "status": update("killed", "TASK_KILLED").0 } });
    poll("its end", || {
        post(executor.agent.port, "/api/v1/executor", &call("UPDATE", &ended));
        executor.master.received.lock().expect("a lock").has_ended("killed").then_some(())
    });
    executor.wait_detached("v", "last");
    output_of(&executor.master, executor.work.path(), next).await;
}

/// Database images start as root and change the owner of their data directory.
#[tokio::test(flavor = "multi_thread")]
async fn a_default_executor_volume_keeps_an_owner_set_by_a_task() {
    if !can_create_namespaces() {
        return;
    }
    let work = work_dir();
    let (master, mut agent) = connected(work.path(), &[]).await;
    let mut executor = default_executor("pod");
    executor.resources.push(volume("v", "data", "RW"));
    master.launch_group_on(executor.clone(), vec![task("writes", "exec sleep 1000")]).await;
    master.wait_state("writes", TaskRunning).await;
    let directory = work.path().join("volumes/roles/r/v");
    std::os::unix::fs::chown(&directory, Some(1), None).expect("chown");
    agent.restart();
    master.wait_connected(2).await;
    master.launch_group_on(executor, vec![task("later", "true")]).await;
    master.wait_state("later", TaskFinished).await;
    assert_eq!(fs::metadata(&directory).expect("a volume").uid(), 1);
}
