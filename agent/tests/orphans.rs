//! Tests that orphaned containers are killed at startup, and that those of a stopped agent keep running.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use protocol::v1::TaskState::{TaskKilled, TaskRunning};
use redb::{Database, TableDefinition};
use serde_json::json;

use crate::support::cgroups::{is_available, of_containers};
use crate::support::containers::{can_create_namespaces, in_container};
use crate::support::http::get;
use crate::support::networks::{self, Bridge, network};
use crate::support::{AgentProcess, FakeMaster, connected, poll, shim_of, task};

const PLAIN: &[&str] = &["--launcher=posix", "--isolation=posix/cpu,posix/mem"];
const OWN_PIDS: &[&str] = &["--isolation=cgroups/all,namespaces/pid"];
/// Starts a daemon and ignores SIGTERM.
const STUBBORN: &str = "trap '' TERM
(setsid sh -c 'trap \"\" TERM; while :; do sleep 1; done' &)
while :; do sleep 1; done";

/// Returns the processes whose environment contains `mark`, which identifies one task.
fn processes_of(mark: &str) -> Vec<i32> {
    let processes = fs::read_dir("/proc").expect("/proc").flatten();
    let is_marked = |pid: &i32| {
        let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        String::from_utf8_lossy(&environment).contains(mark)
    };
    processes
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(is_marked)
        .collect()
}

/// Launches tasks that ignore SIGTERM and waits until all their processes exist.
async fn run(master: &FakeMaster, mark: &str, count: usize) {
    for number in 0..count {
        let id = format!("{mark}-{number}-");
        master.launch(task(&id, STUBBORN)).await;
        master.wait_state(&id, TaskRunning).await;
        // Two shell loops and their children.
        poll("the task's processes", || (processes_of(&id).len() >= 4).then_some(()));
    }
}

fn shims(work_dir: &Path) -> Vec<i32> {
    let containers = fs::read_dir(work_dir.join("run")).expect("a directory").flatten();
    containers.map(|it| shim_of(&it.path()).expect("a claim")).collect()
}

/// Repeatedly deletes the work directory of an agent with running tasks. `with_shims` also kills the shims.
async fn check_lost_directory(flags: &[&str], with_shims: bool) {
    let work = tempfile::tempdir().expect("a temporary directory");
    let work_dir = work.path().join("agent");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start_with(&master, &work_dir, flags);
    for round in 1..=5 {
        master.wait_connected(round).await;
        let mark = format!("{}-{round}", agent.cgroups_root);
        run(&master, &mark, 3).await;
        let shims = shims(&work_dir);
        agent.kill();
        for pid in shims.into_iter().filter(|_| with_shims) {
            kill(Pid::from_raw(pid), Signal::SIGKILL).expect("killed");
        }
        let removed = Command::new("rm").arg("-rf").arg(&work_dir).status().expect("rm");
        assert!(removed.success());
        master.received.lock().expect("a lock").forget();
        agent.restart();
        master.wait_connected(round + 1).await;
        assert!(processes_of(&mark).is_empty(), "round {round}: orphans are still running");
        assert!(of_containers(&agent.cgroups_root).is_empty(), "round {round}: cgroups are left");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_are_killed_when_the_work_directory_is_lost() {
    check_lost_directory(PLAIN, false).await;
    if is_available() {
        check_lost_directory(&[], false).await;
        check_lost_directory(&[], true).await;
        check_lost_directory(OWN_PIDS, true).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn agents_leave_each_others_containers_alone() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let [first, second, third] = ["a", "b", "c"].map(|name| work.path().join(name));
    let masters = [FakeMaster::start().await, FakeMaster::start().await, FakeMaster::start().await];
    let alive = AgentProcess::start(&masters[0], &first);
    let mut down = alive.sibling(&masters[1], &second);
    for (master, mark) in masters.iter().zip(["alive", "down"]) {
        master.wait_connected(1).await;
        run(master, &format!("{mark}-{}", alive.cgroups_root), 2).await;
    }
    down.kill();
    let mut other = alive.sibling(&masters[2], &third);
    masters[2].wait_connected(1).await;
    other.restart();
    masters[2].wait_connected(2).await;
    down.restart();
    masters[1].wait_connected(2).await;
    for (master, mark) in masters.iter().zip(["alive", "down"]) {
        for number in 0..2 {
            let id = format!("{mark}-{}-{number}-", alive.cgroups_root);
            poll("processes that run on", || (processes_of(&id).len() >= 4).then_some(()));
            master.kill(&id, Some(std::time::Duration::ZERO)).await;
            master.wait_state(&id, TaskKilled).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_are_killed_when_a_new_agent_takes_the_address() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let [first, second] = ["a", "b"].map(|name| work.path().join(name));
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, &first);
    master.wait_connected(1).await;
    let mark = agent.cgroups_root.clone();
    run(&master, &mark, 2).await;
    agent.kill();
    agent.work_dir = second;
    agent.restart();
    master.wait_connected(2).await;
    assert!(processes_of(&mark).is_empty(), "orphans are still running");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_in_another_network_namespace_kills_no_containers() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let [first, second] = ["a", "b"].map(|name| work.path().join(name));
    let (master, mut agent) = connected(&first, PLAIN).await;
    let mark = agent.cgroups_root.clone();
    run(&master, &mark, 1).await;
    agent.work_dir = second;
    let script = r#"exec unshare -n sh -c 'ip link set lo up; exec "$@"' sh "$@""#;
    agent.restart_by(script, Path::new("sh"));
    let (network, port) = (format!("/proc/{}/ns/net", agent.pid()), agent.port);
    let probe = || {
        setns(fs::File::open(&network).ok()?, CloneFlags::CLONE_NEWNET).ok()?;
        std::net::TcpStream::connect(("127.0.0.1", port)).ok().map(|_| get(port, "/health"))
    };
    poll("a response", || std::thread::scope(|scope| scope.spawn(probe).join().expect("no panic")));
    let left = processes_of(&mark);
    agent.work_dir = first;
    assert!(!left.is_empty(), "the containers were killed");
}

#[tokio::test(flavor = "multi_thread")]
async fn networks_are_detached_without_a_checkpoint() {
    if !networks::is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let work_dir = work.path().join("agent");
    let bridge = Bridge::new();
    let (master, mut agent) = bridge.connected(&work_dir).await;
    master.launch(in_container(task("t", "sleep 1000"), &network(&json!({})))).await;
    master.wait_state("t", TaskRunning).await;
    assert_eq!(bridge.taken(), 1);
    let mut joined = fs::read_dir(work_dir.join("networks")).expect("a directory");
    let joined = joined.next().expect("a container's").expect("an entry").path();
    agent.kill();
    let removal = Command::new("rm").arg("-rf").arg(&work_dir).stderr(Stdio::null()).status();
    assert!(!removal.expect("rm").success(), "the namespace is mounted");
    agent.restart();
    master.wait_connected(2).await;
    poll("removal of its networks", || (!joined.exists()).then_some(()));
    // The task is launched again and holds one address.
    assert!(bridge.taken() <= 1, "{} addresses are taken", bridge.taken());
    let mounts = fs::read_to_string("/proc/self/mountinfo").expect("mounts");
    assert!(!mounts.contains(&*joined.to_string_lossy()), "{mounts}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_checkpoint_starts_a_new_agent_unless_strict() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[PLAIN, &["--strict=false"]].concat()).await;
    let mark = agent.cgroups_root.clone();
    run(&master, &mark, 1).await;
    agent.kill();
    let checkpoint = Database::open(work.path().join("meta/agent.redb")).expect("a checkpoint");
    let change = checkpoint.begin_write().expect("begun");
    let events = TableDefinition::<u64, &[u8]>::new("events");
    let mut table = change.open_table(events).expect("events");
    table.insert(1_000_000, b"unheard of".as_slice()).expect("inserted");
    drop(table);
    change.commit().expect("written");
    drop(checkpoint);
    let failure = AgentProcess::failure(&master, work.path(), PLAIN);
    assert!(failure.contains("cannot decode event 1000000 of the checkpoint"), "{failure}");
    assert!(!processes_of(&mark).is_empty(), "the task runs on");
    agent.restart();
    master.wait_connected(2).await;
    assert!(processes_of(&mark).is_empty(), "the orphan is killed");
    let hello = master.received.lock().expect("a lock").hellos.last().cloned().expect("a hello");
    assert_eq!(
        (hello.agent_id.as_str(), hello.tasks.len()),
        ("", 0),
        "it registers as a new agent"
    );
    assert_eq!(get(agent.port, "/metrics/snapshot").json()["slave/recovery_errors"], 1.0);
}
