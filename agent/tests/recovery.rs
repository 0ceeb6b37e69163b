//! Tests of recovery after an agent crash.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use protocol::agents::{Reconcile, Refused, ShutdownFramework, from_agent, to_agent};
use protocol::v1;
use protocol::v1::TaskState::{TaskDropped, TaskFailed, TaskFinished, TaskKilled, TaskRunning};
use protocol::v1::task_status::Reason;
use rand::{RngExt, SeedableRng};

use crate::support;
use crate::support::cgroups::{is_available, read};
use crate::support::{
    AgentProcess, FRAMEWORK, FakeMaster, Received, connected, kill_shims, poll, shim_of, task,
};

/// Returns the lines of a file, or none if it is missing.
fn lines(file: &Path) -> Vec<String> {
    std::fs::read_to_string(file).unwrap_or_default().lines().map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn hundreds_of_tasks_at_once_run_once_each() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let _agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let ledger = work.path().join("ledger");
    for number in 0..300 {
        let script = format!("echo {number} >> {}", ledger.display());
        master.launch(task(&format!("t{number}"), &script)).await;
    }
    for number in 0..300 {
        master.wait_state(&format!("t{number}"), TaskFinished).await;
    }
    let ran = lines(&ledger);
    assert_eq!(ran.len(), 300);
    assert_eq!(ran.into_iter().collect::<BTreeSet<_>>().len(), 300);
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_kills_neither_lose_nor_repeat_tasks() {
    let seed: u64 = rand::rng().random();
    #[expect(clippy::print_stdout, reason = "shown when the test fails")]
    {
        println!("seed {seed}");
    }
    let mut random = rand::rngs::StdRng::seed_from_u64(seed);
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let ledger = work.path().join("ledger");
    let mut launched = 0_u32;
    for round in 2..14 {
        for _ in 0..random.random_range(1..12) {
            let pause = random.random_range(0..100);
            let script = format!(
                "echo {launched} >> {}; sleep 0.{pause:02}; exit {}",
                ledger.display(),
                launched % 3
            );
            master.launch(task(&format!("t{launched}"), &script)).await;
            launched += 1;
        }
        tokio::time::sleep(Duration::from_millis(random.random_range(0..60))).await;
        agent.restart();
        master.wait_connected(round).await;
    }
    for number in 0..launched {
        let state = if number % 3 == 0 { TaskFinished } else { TaskFailed };
        let status = master.wait_state(&format!("t{number}"), state).await;
        assert_eq!(status.message(), format!("Command exited with status {}", number % 3));
    }
    let mut ran: Vec<u32> =
        lines(&ledger).iter().map(|line| line.parse().expect("a number")).collect();
    ran.sort_unstable();
    assert_eq!(ran, (0..launched).collect::<Vec<_>>(), "each ran once");
    let left = poll("cleanup", || {
        let left = std::fs::read_dir(work.path().join("run")).expect("listed").count();
        (left == 0).then_some(left)
    });
    assert_eq!(left, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_keep_running_while_the_agent_is_down() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let (go, done) = (work.path().join("go"), work.path().join("done"));
    let script = format!(
        "until [ -e {} ]; do sleep 0.01; done; touch {}; exit 7",
        go.display(),
        done.display()
    );
    master.launch(task("ends", &script)).await;
    master.launch(task("runs", "sleep 1000")).await;
    master.wait_state("ends", TaskRunning).await;
    master.wait_state("runs", TaskRunning).await;
    agent.kill();
    std::fs::write(&go, "").expect("written");
    poll("end of the task", || done.exists().then_some(()));
    agent.restart();
    let status = master.wait_state("ends", TaskFailed).await;
    assert_eq!(status.message(), "Command exited with status 7");
    master.kill("runs", Some(Duration::ZERO)).await;
    master.wait_state("runs", TaskKilled).await;
    let hello = master.received.lock().expect("a lock").hellos.last().cloned().expect("a hello");
    let reported: BTreeSet<_> = hello.tasks.iter().map(|task| task.task_id.as_str()).collect();
    assert!(reported.contains("runs"), "{reported:?}");
    assert_eq!((hello.cluster_id.as_str(), hello.agent_id.as_str()), ("cluster", "cluster-S0"));
}

/// This happens with systemd's `RuntimeDirectory=` or a remounted tmpfs.
#[tokio::test(flavor = "multi_thread")]
async fn a_task_is_not_rerun_when_its_runtime_directory_is_lost() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let run = work.path().join("run");
    let rounds = [(2, "moved", Reason::AgentRestarted), (3, "emptied", Reason::ExecutorTerminated)];
    for (round, id, reason) in rounds {
        let ledger = work.path().join(format!("{id}.txt"));
        let script = format!("echo $$ >> {}; exec sleep 1000", ledger.display());
        master.launch(task(id, &script)).await;
        master.wait_state(id, TaskRunning).await;
        agent.kill();
        if id == "moved" {
            std::fs::rename(&run, work.path().join("elsewhere")).expect("moved");
        } else {
            for container in std::fs::read_dir(&run).expect("listed") {
                std::fs::remove_dir_all(container.expect("one").path()).expect("removed");
            }
        }
        agent.restart();
        master.wait_connected(round).await;
        let status = master.wait_state(id, TaskFailed).await;
        assert_eq!(status.reason(), reason, "{id}: {}", status.message());
        let ran = lines(&ledger);
        assert_eq!(ran.len(), 1, "it ran once");
        poll("its end", || (!Path::new(&format!("/proc/{}", ran[0])).exists()).then_some(()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reboot_is_detected_by_the_boot_id() {
    if !support::containers::can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    master.launch(task("before", "exec sleep 1000")).await;
    master.wait_state("before", TaskRunning).await;
    agent.kill();
    // A reboot kills the shims.
    kill_shims(work.path());
    let other = work.path().join("boot_id");
    std::fs::write(&other, "0b0e7c36-5d0f-4f6b-9d0a-3c1f2e4a5b6c\n").expect("written");
    let mounts = r#"mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@""#;
    agent.restart_by(&format!(r#"exec unshare -m sh -c '{mounts}' "$0" "$@""#), &other);
    let status = master.wait_state("before", TaskFailed).await;
    assert_eq!(status.reason(), Reason::AgentRestarted, "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_executable_can_be_replaced_while_tasks_run() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let (old, go) = (work.path().join("old"), work.path().join("go"));
    agent.restart_by(r#"cp "$1" "$0" && shift && exec "$0" "$@""#, &old);
    master.wait_connected(2).await;
    let script = format!("until [ -e {} ]; do sleep 0.01; done; exit 7", go.display());
    master.launch(task("before", &script)).await;
    master.wait_state("before", TaskRunning).await;
    std::fs::remove_file(&old).and_then(|()| std::fs::write(&old, "another")).expect("replaced");
    master.launch(task("between", "exec sleep 1000")).await;
    master.wait_state("between", TaskRunning).await;
    agent.restart();
    master.wait_connected(3).await;
    std::fs::write(go, "").expect("written");
    let status = master.wait_state("before", TaskFailed).await;
    assert!(status.message().ends_with("status 7"), "{}", status.message());
    master.kill("between", None).await;
    master.wait_state("between", TaskKilled).await;
}

/// systemd kills every process in a service's cgroup.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_survive_a_kill_of_the_service_cgroup() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let service = agent.restart_as_service();
    master.wait_connected(2).await;
    master.launch(task("runs", "sleep 1000")).await;
    master.wait_state("runs", TaskRunning).await;
    let own = agent.pid().to_string();
    assert!(read(&service, "cgroup.procs").lines().any(|pid| pid == own), "it is in there");
    poll("end of the service", || {
        let left = read(&service, "cgroup.procs");
        let kill = |pid: &str| std::process::Command::new("kill").args(["-9", pid]).status();
        left.lines().for_each(|pid| drop(kill(pid)));
        left.is_empty().then_some(())
    });
    agent.restart();
    master.wait_connected(3).await;
    master.kill("runs", Some(Duration::ZERO)).await;
    master.wait_state("runs", TaskKilled).await;
}

/// Unlike Mesos, which returns 503, the agent holds requests until recovery is complete.
#[tokio::test(flavor = "multi_thread")]
async fn requests_wait_for_recovery() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    master.launch(task("t", "sleep 1000")).await;
    master.wait_state("t", TaskRunning).await;
    agent.kill();
    agent.restart();
    let port = agent.port;
    let connected = || std::net::TcpStream::connect(("127.0.0.1", port)).ok();
    drop(poll("the agent's port", connected));
    let response = support::http::post(port, "/api/v1", &serde_json::json!({"type": "GET_TASKS"}));
    assert_eq!(response.status, 200, "{}", response.text());
    let tasks = response.json();
    let tasks = &tasks["get_tasks"]["launched_tasks"];
    assert_eq!(tasks[0]["task_id"]["value"], "t", "{tasks}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unacknowledged_updates_are_sent_again_to_a_new_leader() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    master.acknowledge(false);
    master.launch(task("t", "exit 1")).await;
    let first = master.wait_for("an update", |received| received.updates.first().cloned()).await;
    agent.restart();
    master
        .wait_for("the same update", |received| {
            (received.updates.iter().filter(|update| update.status == first.status).count() > 1)
                .then_some(())
        })
        .await;
    assert_eq!(master.received.lock().expect("a lock").states("t").len(), 1, "one at a time");
    master.acknowledge(true);
    agent.restart();
    master.wait_state("t", TaskFailed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_an_older_term_is_ignored() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    master.received.lock().expect("a lock").term = 5;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    master.launch(task("t", "true")).await;
    master.wait_state("t", TaskFinished).await;
    master.received.lock().expect("a lock").term = 4;
    agent.restart();
    master.launch(task("u", "true")).await;
    // The agent keeps reconnecting, because there is no other master.
    let reconnects = |received: &Received| (received.hellos.len() >= 4).then_some(());
    master.wait_for("hello", reconnects).await;
    assert!(!master.received.lock().expect("a lock").has_ended("u"));
    master.received.lock().expect("a lock").term = 6;
    master.wait_state("u", TaskFinished).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_tasks_are_reported_and_frameworks_shut_down() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let unknown =
        v1::TaskStatus { task_id: "gone".into(), state: TaskRunning.into(), ..Default::default() };
    master
        .send(to_agent::Message::Reconcile(Reconcile {
            tasks: vec![unknown],
            framework_id: FRAMEWORK.to_owned(),
            partition_aware: true,
        }))
        .await;
    let status = master.wait_state("gone", TaskDropped).await;
    assert_eq!(status.reason(), Reason::Reconciliation);
    assert_eq!(status.source(), v1::task_status::Source::Agent);
    assert_eq!(status.message(), "Reconciliation: task unknown to the agent");
    assert!(status.uuid.is_some(), "it is repeated until it is acknowledged");
    master.launch(task("t", "sleep 1000")).await;
    // Only after a launch does the agent know that the framework is partition-aware.
    master.kill("never", None).await;
    let status = master.wait_state("never", TaskDropped).await;
    assert_eq!(status.reason(), Reason::ExecutorTerminated);
    assert_eq!(status.message(), "Cannot find executor");
    master.wait_state("t", TaskRunning).await;
    let index = master.next_index();
    let framework_id = FRAMEWORK.to_owned();
    master
        .send(to_agent::Message::ShutdownFramework(ShutdownFramework { framework_id, index }))
        .await;
    poll("cleanup", || {
        let left = std::fs::read_dir(agent.work_dir.join("run")).expect("listed").count();
        (left == 0).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_framework_is_reported_stopped_after_its_last_container_exits() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let _agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let [trapped, gate] = ["trapped", "gate"].map(|name| work.path().join(name));
    let (trapped_at, gate_at) = (trapped.display(), gate.display());
    let script =
        format!("trap '' TERM; touch {trapped_at}; while [ ! -e {gate_at} ]; do sleep 0.01; done");
    master.launch(task("t", &script)).await;
    poll("the trap", || trapped.exists().then_some(()));
    let index = master.next_index();
    let framework_id = FRAMEWORK.to_owned();
    let shutdown = ShutdownFramework { framework_id, index };
    master.send(to_agent::Message::ShutdownFramework(shutdown)).await;
    let is_stopped = |it: &from_agent::Message| matches!(it, from_agent::Message::FrameworkStopped(it) if it.framework_id == FRAMEWORK);
    let is_reported = |received: &Received| received.messages.iter().any(is_stopped);
    let is_early =
        |received: &Received| (received.confirmed >= index).then(|| is_reported(received));
    assert!(!master.wait_for("a confirmation", is_early).await, "it runs");
    std::fs::write(&gate, "").expect("written");
    master.wait_for("the end", |received| is_reported(received).then_some(())).await;
}

/// Returns whether a process has exited, even if it is not yet reaped.
fn has_exited(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.is_empty() || stat.contains(") Z")
}

/// Launches a long-running task and returns its pid.
async fn launch_sleep(master: &FakeMaster) -> u32 {
    master.launch(task("t", "sleep 1000")).await;
    let status = master.wait_state("t", TaskRunning).await;
    status.container_status.and_then(|status| status.executor_pid).expect("a pid")
}

/// On SIGUSR1 the agent unregisters, kills its tasks and exits. It then starts as a new agent.
#[tokio::test(flavor = "multi_thread")]
async fn unregistering_kills_tasks_and_discards_the_agent_id() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let pid = launch_sleep(&master).await;
    assert!(agent.unregister().success(), "a clean exit");
    let reported = master.received.lock().expect("a lock").messages.clone();
    let unregistrations =
        reported.iter().filter(|message| matches!(message, from_agent::Message::Unregister(_)));
    assert_eq!(unregistrations.count(), 1, "{reported:?}");
    assert!(has_exited(pid), "its task ended before it");
    agent.restart();
    master.wait_connected(2).await;
    let hello = master.received.lock().expect("a lock").hellos.last().cloned().expect("a hello");
    assert_eq!((hello.agent_id.as_str(), hello.last_launch_index), ("", 0), "a new agent");
}

/// This holds however the agent is restarted.
#[tokio::test(flavor = "multi_thread")]
async fn an_agent_marked_gone_kills_its_tasks_and_cannot_restart() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let pid = launch_sleep(&master).await;
    let refused = Refused { reason: "marked gone".to_owned(), shutdown: true, gone: true };
    master.send(to_agent::Message::Refused(refused)).await;
    poll("end of the agent", || agent.has_ended().then_some(()));
    assert!(has_exited(pid), "its task ended before it");
    let reported = AgentProcess::failure(&master, work.path(), &[]);
    let remedy = format!("clear {}", work.path().display());
    assert!(reported.contains(&remedy), "{reported}");
    assert_eq!(
        master.received.lock().expect("a lock").hellos.len(),
        1,
        "it does not register again"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn killing_a_shim_kills_its_container() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let _agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    master.launch(task("t", "sleep 1000")).await;
    let status = master.wait_state("t", TaskRunning).await;
    let container = status.container_status.expect("a container");
    let id = container.container_id.expect("an id");
    let shim = shim_of(&work.path().join(format!("run/{id}"))).expect("a claim");
    let shim = nix::unistd::Pid::from_raw(shim);
    // A container can signal the process group of a shim that enters it, so the shim must be alone in its group.
    assert_eq!(nix::unistd::getpgid(Some(shim)), Ok(shim));
    nix::sys::signal::kill(shim, nix::sys::signal::Signal::SIGKILL).expect("killed");
    let status = master.wait_state("t", TaskFailed).await;
    assert_eq!(status.reason(), Reason::ExecutorTerminated);
    let pid = container.executor_pid.expect("a pid");
    poll("end of the container", || has_exited(pid).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_survive_a_kill_of_the_fork_server() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    master.launch(task("before", "sleep 1000")).await;
    master.wait_state("before", TaskRunning).await;
    let children = ["-9", "-P", &agent.pid().to_string()];
    let killed = std::process::Command::new("pkill").args(children).status().expect("pkill");
    assert!(killed.success(), "the agent has a child");
    master.launch(task("after", "sleep 1000")).await;
    master.wait_state("after", TaskRunning).await;
    for id in ["before", "after"] {
        master.kill(id, Some(Duration::ZERO)).await;
        master.wait_state(id, TaskKilled).await;
    }
}

/// Launches that are still fetching when the agent dies are restarted, however many there are.
#[tokio::test(flavor = "multi_thread")]
async fn hundreds_of_pending_launches_are_resumed() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    // Accepts connections and never responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("bound");
    let uri = format!("http://{}/file", silent.local_addr().expect("an address"));
    for number in 0..150 {
        let mut task = task(&format!("t{number}"), "true");
        let uri = v1::command_info::Uri { value: uri.clone(), ..Default::default() };
        task.command.as_mut().expect("a command").uris.push(uri);
        master.launch(task).await;
    }
    master.launch(task("last", "exec sleep 1000")).await;
    master.wait_state("last", TaskRunning).await;
    agent.restart();
    master.wait_connected(2).await;
    master.launch(task("after", "true")).await;
    master.wait_state("after", TaskFinished).await;
}
