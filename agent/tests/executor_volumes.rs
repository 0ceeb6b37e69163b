//! Tests of persistent volumes attached to a running custom executor. The test acts as the executor and inspects its
//! container through sessions.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskRunning};
use serde_json::{Value, json};

use crate::support::busybox::{self, BUSYBOX, image, save};
use crate::support::containers::{can_make_namespaces, in_container, sandbox};
use crate::support::executor::{call, connect, custom, say, update};
use crate::support::http::{Subscription, get, post};
use crate::support::outcome::{refusal, said};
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

/// An executor that runs, and has the task `first` with the volume `first`.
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
        executor.take("first").await;
        executor
    }

    fn task(&self, id: &str, volume: v1::Resource) -> v1::TaskInfo {
        let mut task = v1::TaskInfo { executor: Some(*self.info.clone()), ..custom(id, "") };
        task.resources.push(volume);
        task
    }

    async fn take(&self, id: &str) {
        assert_eq!(self.stream.expect("LAUNCH")["launch"]["task"]["task_id"]["value"], id);
        say(&self.agent, &self.stream, id, "TASK_RUNNING");
        self.master.wait_state(id, TaskRunning).await;
    }

    async fn launch(&self, id: &str, volume: v1::Resource) {
        self.master.launch(self.task(id, volume)).await;
        self.take(id).await;
    }

    async fn finish(&self, id: &str) {
        say(&self.agent, &self.stream, id, "TASK_FINISHED");
        self.master.wait_state(id, TaskFinished).await;
    }

    /// What a script says in its container.
    fn run(&self, script: &str) -> String {
        // The test has subscribed for it, maybe before it ran or had a sandbox.
        let runs = || get(self.agent.port, "/containers").text().contains("executor_pid");
        poll("its container", || runs().then_some(()));
        let id = fs::read_link(sandbox(self.work.path(), "e")).expect("a sandbox");
        let own = uuid::Uuid::new_v4().to_string();
        let path = [id.to_str().expect("text"), &own];
        Output::of_user(self.agent.port, &path, &self.user, &format!("cd $MESOS_SANDBOX; {script}"))
    }

    /// Waits until nothing is left of a volume in its container.
    fn check_gone(&self, id: &str, path: &str) {
        let script = format!("[ -L {path} ] || grep -q roles/r/{id} /proc/mounts || echo gone");
        poll("the end of a volume", || (self.run(&script) == "gone\n").then_some(()));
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
    executor.check_gone("first", "first");
    // The next agent has to know what came, and must not take from a task what that has given away.
    let second = executor.work.path().join("volumes/roles/r/second");
    std::os::unix::fs::chown(&second, Some(1), None).expect("given");
    executor.agent.restart();
    executor.master.wait_connected(2).await;
    executor.stream = connect(&executor.agent, &json!({}));
    executor.launch("third", volume("first", "again", "RW")).await;
    assert_eq!(executor.run("cat again/word deep/data/word"), "too\nmine\n");
    assert_eq!(fs::metadata(&second).expect("a volume").uid(), 1);
    executor.finish("second").await;
    executor.check_gone("second", "deep/data");
    let mut next = task("next", "cat data/word");
    next.resources.push(volume("second", "data", "RW"));
    assert_eq!(said(&executor.master, executor.work.path(), next).await, "mine\n");
}

/// semantics 255
#[tokio::test(flavor = "multi_thread")]
async fn volumes_come_and_go_as_links() {
    if can_make_namespaces() {
        check(&[], &json!({})).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_come_and_go_in_a_file_system_of_its_own() {
    if can_make_namespaces() {
        check(&["--isolation=filesystem/linux,namespaces/pid"], &json!({})).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_come_and_go_among_files_that_are_read_only() {
    if can_make_namespaces() {
        check(&["--isolation=filesystem/linux,filesystem/strict"], &json!({})).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_come_and_go_in_an_image() {
    if busybox::can_be_had(&[BUSYBOX]) {
        let images = tempfile::tempdir().expect("a temporary directory");
        save(&images.path().join("tiny:1.tar"), |_| ());
        let registry = format!("--docker_registry={}", images.path().display());
        check(&[LINUX, &registry], &image("tiny:1")).await;
    }
}

/// The work directory is in `/tmp`, so the way to it is the container's own, to be changed.
#[tokio::test(flavor = "multi_thread")]
async fn no_place_for_a_volume_is_made_on_the_machine() {
    if !busybox::can_be_had(&[BUSYBOX]) {
        return;
    }
    let flags = ["--isolation=filesystem/linux,filesystem/strict"];
    let executor = Executor::start(&flags, &json!({}), "root").await;
    let victim = tempfile::tempdir_in("/run").expect("a temporary directory");
    let (work, there) = (executor.work.path().display(), victim.path().display());
    let script = format!(
        "busybox umount -l {work} && mkdir -p {work}/volumes/roles && ln -s {there} {work}/volumes/roles/r && echo ok"
    );
    assert_eq!(executor.run(&script), "ok\n");
    let said = refusal(&executor.master, executor.task("t", volume("v", "data", "RW"))).await;
    assert!(said.contains("cannot create a mount point in"), "{said}");
    assert_eq!(fs::read_dir(&victim).expect("listed").count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_cannot_come_fails_its_task_alone() {
    if !can_make_namespaces() {
        return;
    }
    let executor = Executor::start(&[LINUX], &json!({}), "root").await;
    let outside = tempfile::tempdir().expect("a temporary directory");
    executor.run(&format!("mkdir -p taken/x empty; ln -s {} out", outside.path().display()));
    for (id, volume, why) in [
        ("taken", volume("v", "taken", "RW"), "has a path that is already in use"),
        ("out", volume("v", "out/data", "RW"), "cannot use the persistent volume v"),
        ("up", volume("v", "../data", "RW"), "not inside the sandbox"),
        ("absolute", volume("v", "/mnt", "RW"), "must be relative"),
        ("mode", volume("first", "other", "RO"), "with a different mode"),
    ] {
        let said = refusal(&executor.master, executor.task(id, volume)).await;
        assert!(said.contains(why), "{id}: {said}");
    }
    assert_eq!(fs::read_dir(&outside).expect("listed").count(), 0);
    executor.launch("reads", volume("v", "empty", "RO")).await;
    let script =
        "[ -d empty/ ] && ! touch empty/x && ! touch empty/../x && touch first/x && echo ok";
    assert_eq!(executor.run(script), "ok\n");
    assert!(!executor.master.heard.lock().expect("heard").states("first").contains(&TaskFailed));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_volumes_of_a_task_that_is_killed_while_they_come_are_the_next_ones() {
    if !can_make_namespaces() {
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
    // It may have reached its executor before the kill has.
    let ended = json!({ "update": { "status": update("killed", "TASK_KILLED").0 } });
    poll("its end", || {
        post(executor.agent.port, "/api/v1/executor", &call("UPDATE", &ended));
        executor.master.heard.lock().expect("heard").has_ended("killed").then_some(())
    });
    executor.check_gone("v", "last");
    said(&executor.master, executor.work.path(), next).await;
}

/// As the programs of databases do, which start as root.
#[tokio::test(flavor = "multi_thread")]
async fn the_volume_of_a_default_executor_stays_his_to_whom_a_task_has_given_it() {
    if !can_make_namespaces() {
        return;
    }
    let work = work_dir();
    let (master, mut agent) = connected(work.path(), &[]).await;
    let mut executor = default_executor("pod");
    executor.resources.push(volume("v", "data", "RW"));
    master.launch_group_on(executor.clone(), vec![task("writes", "exec sleep 1000")]).await;
    master.wait_state("writes", TaskRunning).await;
    let directory = work.path().join("volumes/roles/r/v");
    std::os::unix::fs::chown(&directory, Some(1), None).expect("given");
    agent.restart();
    master.wait_connected(2).await;
    master.launch_group_on(executor, vec![task("later", "true")]).await;
    master.wait_state("later", TaskFinished).await;
    assert_eq!(fs::metadata(&directory).expect("a volume").uid(), 1);
}
