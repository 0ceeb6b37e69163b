//! Measures container start, teardown and idle cost with a real agent and a mock master.

mod others;
#[expect(dead_code, unused_imports, reason = "only part of the test support code is used here")]
#[path = "../../../../agent/tests/support/mod.rs"]
mod support;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::process::Command;
use std::time::{Duration, Instant};

use protocol::v1::TaskState::{self, TaskFinished, TaskKilled, TaskRunning};
use support::http::get;
use support::{AgentProcess, FakeMaster, Received, connected, shim_of, task};

/// Number of tasks that are launched sequentially.
const SINGLE: usize = 200;
/// Number of containers that are launched at once.
const TOGETHER: usize = 1_000;
/// Rounds of that measurement.
const ROUNDS: usize = 5;
/// The command, without and with a shell. A shell loads two programs, which competes with launches for CPU.
const SLEEPERS: [&[&str]; 2] = [&["/bin/sleep", "1000"], &["/bin/sh", "-c", "exec sleep 1000"]];
/// Number of idle containers.
const IDLE: usize = 500;
/// Duration of the idle measurement.
const IDLE_TIME: Duration = Duration::from_secs(20);

/// The isolation variants and their flags.
const KINDS: [(&str, &[&str]); 3] = [
    ("plain", &["--launcher=posix", "--isolation=posix/cpu,posix/mem"]),
    ("with the default isolators", &[]),
    ("with namespaces, too", &[ISOLATED]),
];
const ISOLATED: &str = "--isolation=cgroups/all,filesystem/linux,namespaces/ipc,namespaces/pid";

#[tokio::main]
pub(crate) async fn run(words: &[String]) {
    let is_wanted = |part: &str| words.is_empty() || words.iter().any(|word| word == part);
    report_times("to make 4 KiB durable on this disk:", syncs());
    if is_wanted("one") {
        for (kind, flags) in KINDS {
            one_by_one(kind, flags).await;
        }
    }
    if is_wanted("many") {
        for program in SLEEPERS {
            for (kind, flags) in [KINDS[1], KINDS[0]] {
                many(kind, flags, program).await;
            }
        }
    }
    if is_wanted("idle") {
        idle().await;
    }
    if is_wanted("others") {
        others::compare(ISOLATED).await;
    }
}

/// Measures the fsync latency that every launch includes.
fn syncs() -> Vec<Duration> {
    let mut file = tempfile::tempfile().expect("a file");
    let sync = |file: &mut File| {
        let started = Instant::now();
        file.write_all(&[1; 4096]).and_then(|()| file.sync_data()).expect("durable");
        started.elapsed()
    };
    (0..SINGLE).map(|_| sync(&mut file)).collect()
}

async fn one_by_one(kind: &str, flags: &[&str]) {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), flags).await;
    let mut times = Vec::new();
    for number in 0..SINGLE {
        let id = format!("single-{number}");
        let started = Instant::now();
        master.launch(task(&id, "true")).await;
        master.wait_state(&id, TaskFinished).await;
        let received = master.received.lock().expect("a lock");
        let ran = received.updates.iter().zip(&received.times).find(|(update, _)| {
            let status = update.status.as_ref();
            status.is_some_and(|it| it.task_id.value == id && it.state() == TaskRunning)
        });
        times.push(ran.expect("it ran").1.duration_since(started));
    }
    report_times(&format!("launch of `true` to running, {kind}:"), times);
}

async fn many(kind: &str, flags: &[&str], program: &[&str]) {
    let [mut bare, mut running, mut gone, mut own] = [const { Vec::new() }; 4];
    // Removed only at the end, because some filesystems create files slowly after many deletions.
    let works = [(); ROUNDS].map(|()| tempfile::tempdir().expect("a temporary directory"));
    for work in &works {
        bare.push(without_containers(program));
        let (master, agent) = connected(work.path(), flags).await;
        let started = Instant::now();
        launch(&master, TOGETHER, program).await;
        running.push(started.elapsed());
        let started = Instant::now();
        for number in 0..TOGETHER {
            master.kill(&format!("t-{number}"), None).await;
        }
        wait_all(&master, TOGETHER, TaskKilled).await;
        gone.push(started.elapsed());
        own.push(cpu_time(&agent) / TOGETHER as u32);
    }
    report_times(&format!("1,000 times {program:?} without containers: running after"), bare);
    report_times(&format!("1,000 containers launched together, {kind}: running after"), running);
    report_times("1,000 containers killed together: gone after", gone);
    report_times("processor time of the agent per container:", own);
}

/// Measures starting the same programs without containers, as a baseline for the host's current speed.
fn without_containers(program: &[&str]) -> Duration {
    let mut command = Command::new(program[0]);
    // Clears the environment, as in a container. Cargo's library paths would slow the start by half.
    command.args(&program[1..]).env_clear();
    let start = |_| command.spawn().expect("started");
    let started = Instant::now();
    let programs: Vec<_> = (0..TOGETHER).map(start).collect();
    let time = started.elapsed();
    for mut program in programs {
        program.kill().and_then(|()| program.wait()).expect("ended");
    }
    time
}

async fn launch(master: &FakeMaster, count: usize, program: &[&str]) {
    for number in 0..count {
        let mut task = task(&format!("t-{number}"), program[0]);
        let command = task.command.as_mut().expect("a command");
        command.shell = Some(false);
        command.arguments = program.iter().map(|&word| word.to_owned()).collect();
        master.launch(task).await;
    }
    wait_all(master, count, TaskRunning).await;
}

/// Waits until `count` tasks have reached `state`. Each update is read once, to leave CPU time to the agent.
async fn wait_all(master: &FakeMaster, count: usize, state: TaskState) {
    let (mut seen, mut ids) = (0, BTreeSet::new());
    let probe = |received: &Received| {
        let statuses = received.updates[seen..].iter().filter_map(|update| update.status.as_ref());
        let reported = statuses.filter(|status| status.state() == state);
        ids.extend(reported.map(|status| status.task_id.value.clone()));
        seen = received.updates.len();
        (ids.len() == count).then_some(())
    };
    master.wait_for("all tasks", probe).await;
}

/// Measures the cost of idle containers and the time to recover them.
async fn idle() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    launch(&master, IDLE, SLEEPERS[0]).await;
    let shims = std::fs::read_dir(agent.work_dir.join("run")).expect("a directory");
    let memory: Vec<u64> = shims
        .flatten()
        .filter_map(|container| private_kilobytes(shim_of(&container.path())?))
        .collect();
    let mean = memory.iter().sum::<u64>() / memory.len().max(1) as u64;
    report(&format!("private memory of a shim: {mean} KiB (of {})", memory.len()));
    let before = cpu_time(&agent);
    tokio::time::sleep(IDLE_TIME).await;
    let used = cpu_time(&agent).saturating_sub(before);
    let share = used.as_secs_f64() / IDLE_TIME.as_secs_f64() * 100.0;
    report(&format!("processor time of an agent with 500 idle containers: {share:.2} %"));
    let started = Instant::now();
    agent.restart();
    master.wait_connected(2).await;
    report_time(
        "an agent with 500 containers killed: the next one is registered after",
        started.elapsed(),
    );
    let metrics = get(agent.port, "/metrics/snapshot").json();
    let recovery = metrics["slave/recovery_time_secs"].as_f64().expect("a time");
    report_time("of that, to find the containers again:", Duration::from_secs_f64(recovery));
}

/// Returns the CPU time of the agent, without its shims and containers.
fn cpu_time(agent: &AgentProcess) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", agent.pid()));
    let stat = stat.expect("a running agent");
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split(' ').collect();
    // A clock tick is 10 ms on all common Linux builds.
    let ticks = fields.iter().skip(12).take(2).filter_map(|field| field.parse::<u64>().ok());
    Duration::from_millis(ticks.sum::<u64>() * 10)
}

fn private_kilobytes(pid: i32) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).ok()?;
    let private = text.lines().filter(|line| line.starts_with("Private_"));
    Some(private.filter_map(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok()).sum())
}

/// Prints the median, minimum and maximum.
fn report_times(what: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let [first, .., last] = times[..] else { return };
    let [first, middle, last] = [first, times[times.len() / 2], last].map(milliseconds);
    report(&format!("{what} {middle:.2} ms ({first:.2} - {last:.2})"));
}

fn report_time(what: &str, time: Duration) {
    report(&format!("{what} {:.2} ms", milliseconds(time)));
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

#[expect(clippy::print_stdout, reason = "a benchmark's result")]
fn report(text: &str) {
    println!("{text}");
}
