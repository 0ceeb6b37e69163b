//! Tests of task groups.

use std::path::{Path, PathBuf};

use protocol::agents::{ShutdownExecutor, from_agent, to_agent};
use protocol::v1;
use protocol::v1::TaskState::{
    TaskDropped, TaskFailed, TaskFinished, TaskKilled, TaskKilling, TaskRunning, TaskStarting,
};
use protocol::v1::task_status::{Reason, Source};
use serde_json::json;

use crate::support;
use crate::support::containers::{can_create_namespaces, in_container, statistics};
use crate::support::http::{get, post};
use crate::support::outcome::wait_terminal;
use crate::support::{AgentProcess, FRAMEWORK, FakeMaster, default_executor, poll, session, task};

/// Starts a fake master and a registered agent.
async fn connected(work: &Path) -> (FakeMaster, AgentProcess) {
    support::connected(work, &[]).await
}

/// Returns the executor's latest sandbox.
fn sandbox(work: &Path, executor_id: &str) -> PathBuf {
    work.join(format!(
        "slaves/cluster-S0/frameworks/{FRAMEWORK}/executors/{executor_id}/runs/latest"
    ))
}

/// Waits for an executor to exit and returns its wait status.
async fn wait_executor(master: &FakeMaster, executor_id: &str) -> i32 {
    master
        .wait_for("end of the executor", |received| {
            received.messages.iter().find_map(|message| match message {
                from_agent::Message::ExecutorExited(exited)
                    if exited.executor_id == executor_id =>
                {
                    Some(exited.status)
                }
                _ => None,
            })
        })
        .await
}

fn states(master: &FakeMaster, task_id: &str) -> Vec<v1::TaskState> {
    master.received.lock().expect("a lock").states(task_id)
}

/// Returns a script that records its start and then sleeps.
fn waits(work: &Path, name: &str) -> String {
    format!("echo {name} >> {}; exec sleep 1000", work.join("ran").display())
}

/// Returns the sorted names of the scripts that have started.
fn ran(work: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(work.join("ran")).unwrap_or_default();
    let mut names: Vec<String> = text.lines().map(str::to_owned).collect();
    names.sort();
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_of_a_group_run_under_one_executor() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path()).await;
    let script = |id: &str| format!("echo $MESOS_TASK_ID $MESOS_EXECUTOR_ID; pwd; echo {id} >&2");
    master.launch_group("pod", vec![task("a", &script("a")), task("b", &script("b"))]).await;
    assert_eq!(wait_executor(&master, "pod").await, 0, "it ends when it has no task left");
    let mut parents = Vec::new();
    for id in ["a", "b"] {
        assert_eq!(states(&master, id), [TaskStarting, TaskRunning, TaskFinished]);
        let status = master.wait_state(id, TaskRunning).await;
        assert_eq!(status.source(), Source::Executor);
        assert_eq!(status.executor_id.map(|id| id.value).as_deref(), Some("pod"));
        let container = status.container_status.expect("a container");
        assert!(container.executor_pid.is_some());
        let container_id = container.container_id.expect("an id");
        let parent = container_id.parent.expect("a parent").value;
        // The sandbox is reachable by container id and by task id.
        let executor = sandbox(work.path(), "pod").parent().expect("runs").join(&parent);
        let own = executor.join("containers").join(&container_id.value);
        let output = std::fs::read_to_string(executor.join("tasks").join(id).join("stdout"));
        let path = own.canonicalize().expect("a sandbox");
        assert_eq!(output.expect("output"), format!("{id} pod\n{}\n", path.display()));
        assert_eq!(std::fs::read_to_string(own.join("stderr")).expect("output"), format!("{id}\n"));
        parents.push(parent);
    }
    assert_eq!(parents[0], parents[1], "one executor");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_task_kills_only_its_own_group() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path()).await;
    let go = work.path().join("go");
    let fails = format!("while [ ! -e {} ]; do sleep 0.01; done; exit 1", go.display());
    master.launch_group("pod", vec![task("fails", &fails), task("goes", "sleep 1000")]).await;
    master.launch_group("pod", vec![task("stays", &waits(work.path(), "stays"))]).await;
    for id in ["fails", "goes", "stays"] {
        master.wait_state(id, TaskRunning).await;
    }
    std::fs::write(&go, "").expect("written");
    let status = master.wait_state("fails", TaskFailed).await;
    assert_eq!(status.message(), "Command exited with status 1");
    let status = master.wait_state("goes", TaskKilled).await;
    assert_eq!(status.message(), "Command terminated with signal Terminated");
    assert_eq!(
        states(&master, "stays"),
        [TaskStarting, TaskRunning],
        "other groups are unaffected"
    );
    master.kill("stays", None).await;
    master.wait_state("stays", TaskKilled).await;
    assert_eq!(wait_executor(&master, "pod").await, 0);
    master.launch_group("pod", vec![task("again", "true")]).await;
    master.wait_state("again", TaskFinished).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_finished_task_does_not_affect_its_group() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path()).await;
    master.launch_group("pod", vec![task("ends", "true"), task("stays", "sleep 1000")]).await;
    master.wait_state("ends", TaskFinished).await;
    master.wait_state("stays", TaskRunning).await;
    // This response follows all updates that the first task's exit caused.
    master.kill("never launched", None).await;
    master.wait_state("never launched", TaskDropped).await;
    assert_eq!(states(&master, "stays"), [TaskStarting, TaskRunning]);
}

#[tokio::test(flavor = "multi_thread")]
async fn killing_one_task_kills_its_group() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path()).await;
    master.launch_group("pod", vec![task("a", "sleep 1000"), task("b", "sleep 1000")]).await;
    for id in ["a", "b"] {
        master.wait_state(id, TaskRunning).await;
    }
    master.kill("a", None).await;
    for id in ["a", "b"] {
        master.wait_state(id, TaskKilled).await;
        assert_eq!(states(&master, id), [TaskStarting, TaskRunning, TaskKilling, TaskKilled]);
    }
    assert_eq!(wait_executor(&master, "pod").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn executor_shutdown_kills_all_its_groups() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path()).await;
    for id in ["a", "b"] {
        master.launch_group("pod", vec![task(id, "sleep 1000")]).await;
        master.wait_state(id, TaskRunning).await;
    }
    let (framework_id, executor_id) = (FRAMEWORK.to_owned(), "pod".to_owned());
    let index = master.next_index();
    let shutdown = ShutdownExecutor { framework_id, executor_id, index };
    master.send(to_agent::Message::ShutdownExecutor(shutdown)).await;
    for id in ["a", "b"] {
        master.wait_state(id, TaskKilled).await;
    }
    assert_eq!(wait_executor(&master, "pod").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_launch_failure_kills_the_group() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path()).await;
    let mut unfetchable = task("stranger", "true");
    if let Some(command) = &mut unfetchable.command {
        command.uris = vec![v1::command_info::Uri {
            value: work.path().join("no such file").display().to_string(),
            ..Default::default()
        }];
    }
    master.launch_group("pod", vec![unfetchable, task("other", "sleep 1000")]).await;
    let status = master.wait_state("stranger", TaskFailed).await;
    assert_eq!(status.reason(), Reason::ContainerLaunchFailed);
    master.wait_state("other", TaskKilled).await;
    assert_eq!(wait_executor(&master, "pod").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_survive_an_agent_restart() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path()).await;
    let go = work.path().join("go");
    let ends = |id: &str, code: u8| {
        let (go, done) = (go.display(), work.path().join(format!("{id}.done")));
        let done = done.display();
        format!("while [ ! -e {go} ]; do sleep 0.01; done; touch {done}; exit {code}")
    };
    master
        .launch_group(
            "pod",
            vec![task("fails", &ends("fails", 3)), task("goes", &waits(work.path(), "goes"))],
        )
        .await;
    master
        .launch_group(
            "pod",
            vec![task("well", &ends("well", 0)), task("stays", &waits(work.path(), "stays"))],
        )
        .await;
    for id in ["fails", "goes", "well", "stays"] {
        master.wait_state(id, TaskRunning).await;
    }
    poll("both run", || (ran(work.path()).len() == 2).then_some(()));
    agent.kill();
    std::fs::write(&go, "").expect("written");
    poll("their ends", || {
        let is_done = |id: &&str| work.path().join(format!("{id}.done")).exists();
        ["fails", "well"].iter().all(is_done).then_some(())
    });
    agent.restart();
    master.wait_connected(2).await;
    let status = master.wait_state("fails", TaskFailed).await;
    assert_eq!(status.message(), "Command exited with status 3");
    master.wait_state("goes", TaskKilled).await;
    master.wait_state("well", TaskFinished).await;
    assert_eq!(states(&master, "stays"), [TaskStarting, TaskRunning]);
    master.kill("stays", None).await;
    master.wait_state("stays", TaskKilled).await;
    assert_eq!(wait_executor(&master, "pod").await, 0);
    assert_eq!(ran(work.path()), ["goes", "stays"], "each ran once");
    poll("cleanup", || {
        let left = std::fs::read_dir(work.path().join("run")).expect("listed").count();
        (left == 0).then_some(())
    });
}

/// Mounts the executor's directory `shared/by/all` at `common` in the task's sandbox.
fn with_volume(task: v1::TaskInfo) -> v1::TaskInfo {
    let path = json!({ "type": "PARENT", "path": "shared/by/all" });
    let source = json!({ "type": "SANDBOX_PATH", "sandbox_path": path });
    let volume = json!({ "mode": "RW", "container_path": "common", "source": source });
    in_container(task, &json!({ "volumes": [volume] }))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_parent_volume_is_writable_by_root_and_other_users() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = support::connected(work.path(), &["--isolation=filesystem/linux"]).await;
    master.launch_group("pod", vec![with_volume(task("root", "exec sleep 1000"))]).await;
    master.wait_state("root", TaskRunning).await;
    let mut other = with_volume(task("other", "touch common/word"));
    other.command.as_mut().expect("a command").user = Some("nobody".to_owned());
    master.launch_group("pod", vec![other]).await;
    assert_eq!(wait_terminal(&master, "other").await.state(), TaskFinished);
    // Directories that root created or restricted are not opened to other users.
    let below = |mut task: v1::TaskInfo, name: &str| {
        let source = task.container.as_mut().and_then(|it| it.volumes[0].source.as_mut());
        source.and_then(|it| it.sandbox_path.as_mut()).expect("a path").path += name;
        vec![task]
    };
    let closes = with_volume(task("closes", "chmod 711 common/; mkdir common/own"));
    master.launch_group("pod", below(closes, "/closed")).await;
    master.wait_state("closes", TaskFinished).await;
    for (id, name) in [("closed", "/closed"), ("own", "/closed/own")] {
        let mut intruder = with_volume(task(id, "! touch common/word"));
        intruder.command.as_mut().expect("a command").user = Some("nobody".to_owned());
        master.launch_group("pod", below(intruder, name)).await;
        assert_eq!(wait_terminal(&master, id).await.state(), TaskFinished, "{id}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_of_a_finished_task_do_not_count_against_the_disk_quota() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let watch = "--container_disk_watch_interval=20ms";
    let flags = ["--isolation=disk/du", "--enforce_container_disk_quota", watch];
    let (master, agent) = support::connected(work.path(), &flags).await;
    let mut executor = default_executor("pod");
    executor.resources = vec![v1::Resource::scalar("disk", 1.0)];
    let sized = |id, script, disk| {
        let mut task = task(id, script);
        task.resources.push(v1::Resource::scalar("disk", disk));
        vec![task]
    };
    master.launch_group_on(executor.clone(), sized("stays", "exec sleep 1000", 4.0)).await;
    master.launch_group_on(executor, sized("job", "head -c 8M /dev/zero > file", 16.0)).await;
    master.wait_state("job", TaskFinished).await;
    // The scan that finds the second size started after the scan that found the first had finished.
    for megabytes in [1, 2] {
        let file = sandbox(work.path(), "pod").join("tasks/stays/file");
        std::fs::write(file, vec![1; megabytes << 20]).expect("written");
        let used = || statistics(&agent, "pod")["disk_used_bytes"].as_u64();
        poll("a disk scan", || used().filter(|used| *used >> 20 == megabytes as u64));
    }
    // New files in the finished task's sandbox count against the remaining tasks.
    let later = sandbox(work.path(), "pod").join("tasks/job/later");
    std::fs::write(later, vec![1; 4 << 20]).expect("written");
    let status = master.wait_state("stays", TaskFailed).await;
    assert!(status.message().ends_with("exceeds quota (5MB)"), "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_share_directories_of_their_executor() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path()).await;
    let writer = task("writer", "echo hello > common/draft; mv common/draft common/word");
    let reader = task("reader", "while [ ! -e common/word ]; do sleep 0.01; done; cat common/word");
    master.launch_group("pod", vec![with_volume(writer), with_volume(reader)]).await;
    master.wait_state("reader", TaskFinished).await;
    let executor = sandbox(work.path(), "pod");
    let output = std::fs::read_to_string(executor.join("tasks/reader/stdout"));
    assert_eq!(output.expect("output"), "hello\n");
    assert!(executor.join("shared/by/all/word").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_see_the_executor_and_its_containers() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path()).await;
    master.launch_group("pod", vec![task("a", "sleep 1000"), task("b", "sleep 1000")]).await;
    for id in ["a", "b"] {
        master.wait_state(id, TaskRunning).await;
    }
    let request = |call: serde_json::Value| post(agent.port, "/api/v1", &call).json();
    let executors = request(json!({ "type": "GET_EXECUTORS" }));
    let info = &executors["get_executors"]["executors"][0]["executor_info"];
    assert_eq!((&info["type"], &info["executor_id"]["value"]), (&json!("DEFAULT"), &json!("pod")));
    let containers = |shows: bool| {
        let call = json!({ "type": "GET_CONTAINERS", "get_containers": { "show_nested": shows } });
        request(call)["get_containers"]["containers"].as_array().expect("containers").clone()
    };
    let [pod] = &containers(false)[..] else { panic!("one container has no parent") };
    assert_eq!(pod["executor_id"]["value"], json!("pod"));
    assert!(pod["resource_statistics"]["processes"].as_u64() >= Some(2), "{pod}");
    let all = containers(true);
    let nested: Vec<_> =
        all.iter().filter(|one| one["container_id"]["parent"] == pod["container_id"]).collect();
    assert_eq!((all.len(), nested.len()), (3, 2));
    assert!(nested.iter().all(|one| one["container_status"]["executor_pid"].is_u64()));
    let state = get(agent.port, "/state").json();
    let shown = &state["frameworks"][0]["executors"][0];
    assert_eq!(shown["type"], json!("DEFAULT"));
    let tasks = shown["tasks"].as_array().expect("tasks").iter();
    assert!(tasks.map(|task| &task["executor_id"]).eq([&json!("pod"), &json!("pod")]));
    let path = format!("{}/tasks/a", shown["directory"].as_str().expect("a directory"));
    let browsed = get(agent.port, &format!("/files/browse?path={path}"));
    assert!(browsed.text().contains("stdout"), "{}", browsed.text());
    let id = pod["container_id"]["value"].as_str().expect("an id");
    let framework = format!("framework_id={FRAMEWORK}");
    for (query, count) in [
        (format!("container_id={id}"), Some(1)),
        ("container_id=other".to_owned(), Some(0)),
        (framework.clone(), Some(1)),
        (format!("{framework}&executor_id=pod"), Some(1)),
        (format!("{framework}&executor_id=other"), Some(0)),
        ("executor_id=pod".to_owned(), None),
        (format!("{framework}&container_id={id}"), None),
        (format!("executor_id=pod&container_id={id}"), None),
    ] {
        let response = get(agent.port, &format!("/containers?{query}"));
        assert_eq!(response.status, if count.is_some() { 200 } else { 400 }, "{query}");
        let shown = count.and_then(|_| response.json().as_array().map(Vec::len));
        assert_eq!(shown, count, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_group_is_dropped_atomically() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path()).await;
    master.launch(task("plain", "sleep 1000")).await;
    master.wait_state("plain", TaskRunning).await;
    // The executor id collides with that of a command task.
    master.launch_group("plain", vec![task("a", "true"), task("b", "true")]).await;
    for id in ["a", "b"] {
        let status = master.wait_state(id, TaskDropped).await;
        assert_eq!(status.reason(), Reason::TaskInvalid);
    }
    // A single task cannot use a default executor.
    let alone = v1::TaskInfo { executor: Some(default_executor("pod")), ..task("c", "true") };
    master.launch(alone).await;
    assert_eq!(master.wait_state("c", TaskDropped).await.reason(), Reason::TaskInvalid);
    assert_eq!(states(&master, "plain"), [TaskStarting, TaskRunning]);
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_can_signal_and_wait_for_a_task_container() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let collects =
        ["--gc_non_executor_container_sandboxes", "--gc_delay=0secs", "--disk_watch_interval=20ms"];
    let variables = r#"--executor_environment_variables={"CODE":"7"}"#;
    let (master, agent) =
        support::connected(work.path(), &[&collects[..], &[variables]].concat()).await;
    master.launch_group("pod", vec![task("stays", "exec sleep 1000")]).await;
    let script = "trap 'exit $CODE' HUP; touch ready; while :; do sleep 0.05; done";
    master.launch_group("pod", vec![task("t", script)]).await;
    let status = master.wait_state("t", TaskRunning).await.container_status;
    let id = status.and_then(|status| status.container_id).expect("a container");
    let path = [&*id.parent.as_ref().expect("an executor").value, &id.value];
    let pod = sandbox(work.path(), "pod");
    poll("trap", || pod.join("tasks/t/ready").exists().then_some(()));
    // The sandbox of a deeper nested container is also garbage-collected by age, but not while it runs.
    let limited = json!({ "type": "MESOS", "rlimit_info": {} });
    let (nested, deeper) = ([path[0], path[1], "a"], [path[0], path[1], "a", "b"]);
    for (path, container) in [(&nested[..], json!(null)), (&deeper[..], limited)] {
        let more = json!({ "command": { "value": "exec sleep 1000" }, "container": container });
        assert_eq!(session::call(agent.port, "LAUNCH_CONTAINER", path, more).status, 200);
    }
    let deeper_sandbox = pod.join(format!("containers/{}.a.b", id.value));
    assert!(deeper_sandbox.exists());
    assert_eq!(session::call(agent.port, "KILL_CONTAINER", &nested, json!({})).status, 200);
    poll("removal of the nested sandbox", || (!deeper_sandbox.exists()).then_some(()));
    assert_eq!(session::call(agent.port, "REMOVE_CONTAINER", &path, json!({})).status, 500);
    assert_eq!(
        session::call(agent.port, "KILL_CONTAINER", &path, json!({ "signal": 1 })).status,
        200
    );
    for _ in 0..2 {
        assert_eq!(session::wait(agent.port, &path), Some(7 << 8));
    }
    poll("removal of the task's sandbox", || (!pod.join("tasks/t").is_symlink()).then_some(()));
    assert!(
        pod.join("tasks/stays/stdout").exists() && !pod.join("containers").join(&id.value).exists()
    );
}
