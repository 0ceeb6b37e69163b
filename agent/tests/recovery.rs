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
use crate::support::cgroups::{can_be_had, read};
use crate::support::{
    AgentProcess, FRAMEWORK, FakeMaster, Heard, connected, end_shims, poll, shim_of, task,
};

/// Lines of a file, empty if there is none.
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
async fn a_killed_agent_forgets_nothing_and_repeats_nothing() {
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

/// gaps 66
#[tokio::test(flavor = "multi_thread")]
async fn tasks_run_on_without_their_agent() {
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
    let hello = master.heard.lock().expect("heard").hellos.last().cloned().expect("a hello");
    let reported: BTreeSet<_> = hello.tasks.iter().map(|task| task.task_id.as_str()).collect();
    assert!(reported.contains("runs"), "{reported:?}");
    assert_eq!((hello.cluster_id.as_str(), hello.agent_id.as_str()), ("cluster", "cluster-S0"));
}

/// As with `RuntimeDirectory=` of systemd, or in memory that was mounted anew.
#[tokio::test(flavor = "multi_thread")]
async fn what_ran_is_not_run_again_without_its_runtime_directory() {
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
async fn a_reboot_is_known_by_the_kernels_id_for_it() {
    if !support::containers::can_make_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    master.launch(task("before", "exec sleep 1000")).await;
    master.wait_state("before", TaskRunning).await;
    agent.kill();
    // as a reboot does
    end_shims(work.path());
    let other = work.path().join("boot_id");
    std::fs::write(&other, "0b0e7c36-5d0f-4f6b-9d0a-3c1f2e4a5b6c\n").expect("written");
    let mounts = r#"mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@""#;
    agent.restart_by(&format!(r#"exec unshare -m sh -c '{mounts}' "$0" "$@""#), &other);
    let status = master.wait_state("before", TaskFailed).await;
    assert_eq!(status.reason(), Reason::AgentRestarted, "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_program_can_be_replaced_under_its_tasks() {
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

/// systemd kills all that is in a service's cgroup (gaps 71).
#[tokio::test(flavor = "multi_thread")]
async fn tasks_run_on_when_all_of_the_agents_service_is_killed() {
    if !can_be_had() {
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

/// semantics 253, 316 differ: whoever asks while the agent recovers is answered when it has, by what it knows
/// then, and not with 503.
#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_recovers_lets_callers_wait() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    master.launch(task("t", "sleep 1000")).await;
    master.wait_state("t", TaskRunning).await;
    agent.restart();
    let port = agent.port;
    let connected = || std::net::TcpStream::connect(("127.0.0.1", port)).ok();
    drop(poll("the agent's port", connected));
    let answer = support::http::post(port, "/api/v1", &serde_json::json!({"type": "GET_TASKS"}));
    assert_eq!(answer.status, 200, "{}", answer.text());
    let tasks = answer.json();
    let tasks = &tasks["get_tasks"]["launched_tasks"];
    assert_eq!(tasks[0]["task_id"]["value"], "t", "{tasks}");
}

/// semantics 190, 271
#[tokio::test(flavor = "multi_thread")]
async fn unacknowledged_updates_are_sent_again_to_a_new_leader() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    master.acknowledge(false);
    master.launch(task("t", "exit 1")).await;
    let first = master.wait_for("an update", |heard| heard.updates.first().cloned()).await;
    agent.restart();
    master
        .wait_for("the same update", |heard| {
            (heard.updates.iter().filter(|update| update.status == first.status).count() > 1)
                .then_some(())
        })
        .await;
    assert_eq!(master.heard.lock().expect("heard").states("t").len(), 1, "one at a time");
    master.acknowledge(true);
    agent.restart();
    master.wait_state("t", TaskFailed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_of_an_older_term_is_not_listened_to() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    master.heard.lock().expect("heard").term = 5;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    master.launch(task("t", "true")).await;
    master.wait_state("t", TaskFinished).await;
    master.heard.lock().expect("heard").term = 4;
    agent.restart();
    master.launch(task("u", "true")).await;
    // It comes back again and again, since nobody better is there.
    let comes_back = |heard: &Heard| (heard.hellos.len() >= 4).then_some(());
    master.wait_for("hello", comes_back).await;
    assert!(!master.heard.lock().expect("heard").has_ended("u"));
    master.heard.lock().expect("heard").term = 6;
    master.wait_state("u", TaskFinished).await;
}

/// semantics 207, 226
#[tokio::test(flavor = "multi_thread")]
async fn unknown_tasks_are_reported_and_frameworks_shut_down() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let unknown =
        v1::TaskStatus { task_id: "gone".into(), state: TaskRunning.into(), ..Default::default() };
    master
        .say(to_agent::Message::Reconcile(Reconcile {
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
    // only now does the agent know that the framework tells lost tasks apart
    master.kill("never", None).await;
    let status = master.wait_state("never", TaskDropped).await;
    assert_eq!(status.reason(), Reason::ExecutorTerminated);
    assert_eq!(status.message(), "Cannot find executor");
    master.wait_state("t", TaskRunning).await;
    let index = master.next_index();
    let framework_id = FRAMEWORK.to_owned();
    master
        .say(to_agent::Message::ShutdownFramework(ShutdownFramework { framework_id, index }))
        .await;
    poll("cleanup", || {
        let left = std::fs::read_dir(agent.work_dir.join("run")).expect("listed").count();
        (left == 0).then_some(())
    });
}

/// gaps 51
#[tokio::test(flavor = "multi_thread")]
async fn a_framework_has_stopped_once_its_last_container_has_ended() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let _agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let [deaf, gate] = ["deaf", "gate"].map(|name| work.path().join(name));
    let (deaf_at, gate_at) = (deaf.display(), gate.display());
    let script =
        format!("trap '' TERM; touch {deaf_at}; while [ ! -e {gate_at} ]; do sleep 0.01; done");
    master.launch(task("t", &script)).await;
    poll("the task is deaf", || deaf.exists().then_some(()));
    let index = master.next_index();
    let framework_id = FRAMEWORK.to_owned();
    let shutdown = ShutdownFramework { framework_id, index };
    master.say(to_agent::Message::ShutdownFramework(shutdown)).await;
    let is_stopped = |it: &from_agent::Message| matches!(it, from_agent::Message::FrameworkStopped(it) if it.framework_id == FRAMEWORK);
    let is_said = |heard: &Heard| heard.messages.iter().any(is_stopped);
    let is_early = |heard: &Heard| (heard.confirmed >= index).then(|| is_said(heard));
    assert!(!master.wait_for("the directive is taken", is_early).await, "it runs");
    std::fs::write(&gate, "").expect("written");
    master.wait_for("the end", |heard| is_said(heard).then_some(())).await;
}

/// Whether a process has ended, though its parent may not know yet.
fn is_over(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.is_empty() || stat.contains(") Z")
}

/// Runs a task that does not end by itself, and says its process.
async fn run_for_long(master: &FakeMaster) -> u32 {
    master.launch(task("t", "sleep 1000")).await;
    let status = master.wait_state("t", TaskRunning).await;
    status.container_status.and_then(|status| status.executor_pid).expect("a pid")
}

/// SIGUSR1: the agent says good-bye, ends its tasks and itself, and is a new one ever after.
#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_unregisters_ends_its_tasks_and_forgets_who_it_was() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let pid = run_for_long(&master).await;
    assert!(agent.unregister().success(), "an end that was wanted");
    let said = master.heard.lock().expect("heard").messages.clone();
    let farewells =
        said.iter().filter(|message| matches!(message, from_agent::Message::Unregister(_)));
    assert_eq!(farewells.count(), 1, "{said:?}");
    assert!(is_over(pid), "its task ended before it");
    agent.restart();
    master.wait_connected(2).await;
    let hello = master.heard.lock().expect("heard").hellos.last().cloned().expect("a hello");
    assert_eq!((hello.agent_id.as_str(), hello.last_launch_index), ("", 0), "a new agent");
}

/// semantics 228: whatever starts it again.
#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_was_marked_gone_ends_its_tasks_and_stays_out() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let pid = run_for_long(&master).await;
    let refused = Refused { reason: "marked gone".to_owned(), shutdown: true, gone: true };
    master.say(to_agent::Message::Refused(refused)).await;
    poll("end of the agent", || agent.has_ended().then_some(()));
    assert!(is_over(pid), "its task ended before it");
    let said = AgentProcess::failure(&master, work.path(), &[]);
    let way_back = format!("clear {}", work.path().display());
    assert!(said.contains(&way_back), "{said}");
    assert_eq!(master.heard.lock().expect("heard").hellos.len(), 1, "no master hears of it");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shim_that_is_killed_takes_its_container_with_it() {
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
    // A container can have that sent to the group of a shim whose process enters it, so no other may be in there.
    assert_eq!(nix::unistd::getpgid(Some(shim)), Ok(shim));
    nix::sys::signal::kill(shim, nix::sys::signal::Signal::SIGKILL).expect("killed");
    let status = master.wait_state("t", TaskFailed).await;
    assert_eq!(status.reason(), Reason::ExecutorTerminated);
    let pid = container.executor_pid.expect("a pid");
    poll("end of the container", || is_over(pid).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_start_and_run_on_when_the_shims_parent_was_killed() {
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

/// What waits for a server when its agent dies is launched again, however many they are.
#[tokio::test(flavor = "multi_thread")]
async fn hundreds_of_launches_under_way_are_taken_up() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    // it takes connections, and says nothing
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
