//! Tests of PID namespaces. Requires root.

use std::path::Path;

use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskKilled, TaskRunning};
use protocol::v1::task_status::Reason;

use crate::support;
use crate::support::cgroups::is_available;
use crate::support::{connected, default_executor, poll, task};

/// Makes a task share the host's PID namespace.
fn with_host_pids(mut task: v1::TaskInfo) -> v1::TaskInfo {
    let linux = v1::LinuxInfo { share_pid_namespace: Some(true), ..Default::default() };
    task.container = Some(v1::ContainerInfo {
        r#type: v1::container_info::Type::Mesos.into(),
        linux_info: Some(linux),
        ..Default::default()
    });
    task
}

/// Waits for a task's first complete line of output.
fn output(work: &Path, id: &str) -> String {
    let executors = work.join("slaves/cluster-S0/frameworks/F-0001/executors");
    let file = executors.join(id).join("runs/latest/stdout");
    poll("output", || std::fs::read_to_string(&file).ok().filter(|text| text.ends_with('\n')))
}

/// Counts the host processes whose command line contains `seconds`.
fn count_sleeping(seconds: &str) -> usize {
    let entries = std::fs::read_dir("/proc").expect("processes").flatten();
    let lines = entries.map(|it| std::fs::read(it.path().join("cmdline")).unwrap_or_default());
    lines.filter(|line| String::from_utf8_lossy(line).contains(seconds)).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_sees_and_signals_only_its_own_processes() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &["--isolation=namespaces/pid"]).await;
    let mut neighbour = std::process::Command::new("sleep").arg("1000").spawn().expect("started");
    let kill = format!("kill -9 {}", neighbour.id());
    let script = format!("{kill} && exit 1; echo /proc/[0-9]*; echo $$; exit 7");
    master.launch(task("sees", &script)).await;
    let status = master.wait_state("sees", TaskFailed).await;
    assert_eq!(status.message(), "Command exited with status 7", "as the program ended");
    let seen = output(work.path(), "sees");
    assert_eq!(seen, "/proc/1 /proc/2\n2\n", "its first process and its program");
    assert!(neighbour.try_wait().expect("a wait status").is_none());
    master.launch(with_host_pids(task("sees-all", &kill))).await;
    master.wait_state("sees-all", TaskFinished).await;
    assert!(
        !neighbour.wait().expect("ended").success(),
        "a task in the host's PID namespace can kill it"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn group_tasks_can_share_the_host_pid_namespace_only_if_their_executor_does() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &["--isolation=namespaces/pid"]).await;
    let sees = format!("[ -e /proc/{} ]", agent.pid());
    let mut executor = default_executor("sees");
    executor.container = with_host_pids(task("", "")).container;
    let tasks = vec![with_host_pids(task("shares", &sees)), task("own", &format!("! {sees}"))];
    master.launch_group_on(executor, tasks).await;
    for id in ["shares", "own"] {
        master.wait_state(id, TaskFinished).await;
    }
    master.launch_group("alone", vec![with_host_pids(task("asks", "true"))]).await;
    let status = master.wait_state("asks", TaskFailed).await;
    assert!(
        status.message().contains("only if the executor shares the host's"),
        "{}",
        status.message()
    );
    let work = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--isolation=namespaces/pid", "--disallow_sharing_agent_pid_namespace"];
    let (master, _agent) = connected(work.path(), &flags).await;
    master.launch(with_host_pids(task("sees-all", "true"))).await;
    let status = master.wait_state("sees-all", TaskFailed).await;
    assert!(status.message().contains("does not share"), "{}", status.message());
}

/// Relies on the PID namespace alone, without cgroups.
#[tokio::test(flavor = "multi_thread")]
async fn exits_and_kills_work_in_a_pid_namespace() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--isolation=namespaces/pid", "--launcher=posix"];
    let (master, mut agent) = connected(work.path(), &flags).await;
    master.launch(task("signal", "kill -15 $$")).await;
    let status = master.wait_state("signal", TaskFailed).await;
    assert_eq!(status.message(), "Command terminated with signal Terminated");
    let mut missing = task("missing", "no-such-program");
    missing.command.as_mut().expect("a command").shell = Some(false);
    master.launch(missing).await;
    let status = master.wait_state("missing", TaskFailed).await;
    assert_eq!(status.reason(), Reason::ContainerLaunchFailed, "{}", status.message());
    let trap = "trap 'exit 3' TERM; echo ready; while :; do sleep 0.01; done";
    master.launch(task("asked", trap)).await;
    master.wait_state("asked", TaskRunning).await;
    assert_eq!(output(work.path(), "asked"), "ready\n");
    master.kill("asked", Some(support::DEADLINE)).await;
    let status = master.wait_state("asked", TaskKilled).await;
    assert_eq!(status.message(), "Command exited with status 3", "the grace period was honored");
    // A daemon in its own session, identified on the host by its `sleep` argument.
    let seconds = format!("4815{}", std::process::id());
    let daemons = || count_sleeping(&seconds);
    master.launch(task("daemon", &format!("setsid sleep {seconds} & exec sleep 1000"))).await;
    let status = master.wait_state("daemon", TaskRunning).await;
    let first = status.container_status.and_then(|it| it.executor_pid).expect("a process");
    poll("the daemon", || (daemons() == 1).then_some(()));
    agent.kill();
    let stat = std::fs::read_to_string(format!("/proc/{first}/stat")).expect("a process");
    let shim = stat.rsplit(')').next().and_then(|rest| rest.split(' ').nth(2)).expect("a parent");
    std::process::Command::new("kill").args(["-9", shim]).status().expect("killed");
    poll("end of the daemon", || (daemons() == 0).then_some(()));
    agent.restart();
    master.wait_state("daemon", TaskFailed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_finished_check_leaves_no_processes() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &["--isolation=namespaces/pid"]).await;
    let seconds = format!("4816{}", std::process::id());
    let daemon = format!("setsid sh -c 'echo > there; exec sleep {seconds}' &");
    let probe = format!("{daemon} until [ -e there ]; do sleep 0.01; done; exit 7");
    let command = v1::CommandInfo { value: Some(probe), ..Default::default() };
    let mut checked = task("checked", "exec sleep 1000");
    checked.check = Some(v1::CheckInfo {
        r#type: Some(v1::check_info::Type::Command.into()),
        command: Some(v1::check_info::Command { command }),
        delay_seconds: Some(0.0),
        interval_seconds: Some(1000.0),
        ..Default::default()
    });
    master.launch(checked).await;
    let code = |status: &v1::TaskStatus| status.check_status.as_ref()?.command.as_ref()?.exit_code;
    let has_ended = |received: &support::Received| {
        received.statuses("checked").iter().any(|status| code(status) == Some(7)).then_some(())
    };
    master.wait_for("end of the check", has_ended).await;
    assert_eq!(count_sleeping(&seconds), 0);
}
