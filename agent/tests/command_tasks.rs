//! Tests of command tasks.

use std::time::{Duration, Instant};

use protocol::agents::{ShutdownExecutor, to_agent};
use protocol::v1;
use protocol::v1::TaskState::{
    TaskFailed, TaskFinished, TaskKilled, TaskKilling, TaskRunning, TaskStarting,
};
use protocol::v1::task_status::Reason;

use crate::support;
use crate::support::containers::sandbox;
use crate::support::outcome::{output_of, wait_terminal};
use crate::support::{AgentProcess, FRAMEWORK, FakeMaster, task};

/// Runs a script and checks its state sequence and the message and reason of its last update.
async fn check(
    master: &FakeMaster,
    id: &str,
    script: &str,
    last: v1::TaskState,
    message: &str,
    reason: Option<Reason>,
) {
    master.launch(task(id, script)).await;
    let status = master.wait_state(id, last).await;
    assert_eq!(status.message(), message);
    assert_eq!(status.reason.map(|reason| Reason::try_from(reason).expect("known")), reason);
    let reported = master.received.lock().expect("a lock").states(id);
    assert_eq!(reported, [TaskStarting, TaskRunning, last]);
}

fn long_grace() -> v1::KillPolicy {
    v1::KillPolicy { grace_period: Some(v1::DurationInfo { nanoseconds: 1_000_000_000_000 }) }
}

#[tokio::test(flavor = "multi_thread")]
async fn terminal_updates_report_the_exit_status() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    check(&master, "ok", "true", TaskFinished, "Command exited with status 0", None).await;
    check(&master, "three", "exit 3", TaskFailed, "Command exited with status 3", None).await;
    let killed = "Command terminated with signal Killed";
    check(&master, "nine", "kill -9 $$", TaskFailed, killed, None).await;
    let missing = "Command exited with status 127";
    check(&master, "none", "/no/such/binary", TaskFailed, missing, None).await;
    let mut limited = task("limit", "trap '' TERM; sleep 1000");
    limited.kill_policy = Some(long_grace());
    limited.max_completion_time = Some(v1::DurationInfo { nanoseconds: 200_000_000 });
    master.launch(limited).await;
    let status = master.wait_state("limit", TaskFailed).await;
    assert_eq!(status.reason(), Reason::MaxCompletionTimeReached);
    drop(agent);
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_find_their_sandbox_and_environment() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let _agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let files = tempfile::tempdir().expect("a temporary directory");
    let file = files.path().join("data.txt");
    std::fs::write(&file, "fetched").expect("written");
    let script = "pwd; echo $MESOS_SANDBOX $MESOS_TASK_ID $OWN; cat data.txt; echo oops >&2";
    let mut task_info = task("env", script);
    if let Some(command) = &mut task_info.command {
        command.uris =
            vec![v1::command_info::Uri { value: file.display().to_string(), ..Default::default() }];
        let variable = v1::environment::Variable {
            name: "OWN".to_owned(),
            value: Some("value".to_owned()),
            ..Default::default()
        };
        command.environment = Some(v1::Environment { variables: vec![variable] });
    }
    master.launch(task_info).await;
    let status = master.wait_state("env", TaskFinished).await;
    let container = status.container_status.and_then(|status| status.container_id).expect("an id");
    let sandbox =
        work.path().canonicalize().expect("a path").join(format!(
            "slaves/cluster-S0/frameworks/{FRAMEWORK}/executors/env/runs/{container}"
        ));
    let path = sandbox.display();
    let output = std::fs::read_to_string(sandbox.join("stdout")).expect("output");
    assert_eq!(output, format!("{path}\n{path} env value\nfetched"));
    assert_eq!(std::fs::read_to_string(sandbox.join("stderr")).expect("output"), "oops\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_uri_or_user_fails_the_launch() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let _agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let mut no_file = task("uri", "true");
    let mut no_user = task("user", "true");
    let mut no_program = task("program", "no-such-program");
    if let (Some(uri), Some(user), Some(program)) =
        (&mut no_file.command, &mut no_user.command, &mut no_program.command)
    {
        let value = "/no/such/file".to_owned();
        uri.uris = vec![v1::command_info::Uri { value, ..Default::default() }];
        user.user = Some("no-such-user".to_owned());
        program.shell = Some(false);
    }
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root {
        support::skip("the user check requires root");
    }
    let tasks = [
        (no_file, "/no/such/file", true, vec![TaskFailed]),
        (no_user, "no-such-user", is_root, vec![TaskStarting, TaskFailed]),
        (no_program, "no-such-program", true, vec![TaskStarting, TaskFailed]),
    ];
    for (task, named, _, states) in tasks.into_iter().filter(|(_, _, applies, _)| *applies) {
        let id = task.task_id.value.clone();
        master.launch(task).await;
        let status = master.wait_state(&id, TaskFailed).await;
        assert_eq!(status.reason(), Reason::ContainerLaunchFailed);
        assert!(status.message().contains(named), "{}", status.message());
        assert_eq!(master.received.lock().expect("a lock").states(&id), states);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_terminates_the_process_tree() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let _agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let marker = format!("{}", 31_000 + std::process::id());
    // A child in its own session must be killed too.
    let script = format!("setsid sleep {marker} & sleep {marker} & wait");
    master.launch(task("tree", &script)).await;
    master.wait_state("tree", TaskRunning).await;
    let sleeps = || {
        let mut command = std::process::Command::new("pgrep");
        let found = command.args(["-fx", &format!("sleep {marker}")]).output().expect("pgrep");
        String::from_utf8_lossy(&found.stdout).lines().count()
    };
    support::poll("children", || (sleeps() == 2).then_some(()));
    master.kill("tree", None).await;
    let status = master.wait_state("tree", TaskKilled).await;
    assert_eq!(status.message(), "Command terminated with signal Terminated");
    assert_eq!(sleeps(), 0, "reported dead only when all are");
    let reported = master.received.lock().expect("a lock").states("tree");
    assert_eq!(reported, [TaskStarting, TaskRunning, TaskKilling, TaskKilled]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_ignores_sigterm_is_killed_after_the_grace_period() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let script = "trap '' TERM; touch ready; while :; do sleep 0.05; done";
    master.launch(task("stubborn", script)).await;
    let running = master.wait_state("stubborn", TaskRunning).await;
    let container = running.container_status.and_then(|status| status.container_id).expect("an id");
    let ready = work.path().join(format!(
        "slaves/cluster-S0/frameworks/{FRAMEWORK}/executors/stubborn/runs/{container}/ready"
    ));
    support::poll("trap", || ready.exists().then_some(()));
    let started = Instant::now();
    master.kill("stubborn", Some(Duration::from_secs(30))).await;
    master.wait_state("stubborn", TaskKilling).await;
    // The shim tracks the grace period: it is shortened, then expires while the agent is down.
    master.kill("stubborn", Some(Duration::from_millis(1_500))).await;
    master.kill("stubborn", Some(Duration::from_secs(60))).await;
    // Directives are ordered, so this launch confirms that the kills have arrived.
    master.launch(task("later", "true")).await;
    master.wait_state("later", TaskRunning).await;
    agent.restart();
    let status = master.wait_state("stubborn", TaskKilled).await;
    assert_eq!(status.message(), "Command terminated with signal Killed");
    assert!(started.elapsed() < Duration::from_secs(25), "the shorter grace counts");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_health_check_kills_its_task() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let _agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let mut sick = task("sick", "touch healthy; sleep 1000");
    // Passes once, then always fails.
    let probe = "[ -e healthy ] && rm healthy";
    sick.health_check = Some(v1::HealthCheck {
        delay_seconds: Some(0.3),
        interval_seconds: Some(0.0),
        grace_period_seconds: Some(0.0),
        consecutive_failures: Some(2),
        command: Some(v1::CommandInfo { value: Some(probe.to_owned()), ..Default::default() }),
        ..Default::default()
    });
    master.launch(sick).await;
    let status = master.wait_state("sick", TaskKilled).await;
    assert_eq!(status.healthy, Some(false));
    let reported = master.received.lock().expect("a lock").statuses("sick");
    let healthy: Vec<_> = reported.iter().map(|status| status.healthy).collect();
    let (yes, no) = (Some(true), Some(false));
    assert_eq!(healthy, [None, None, yes, no, no, no, no]);
    let reported: Vec<_> = reported.iter().skip(4).map(v1::TaskStatus::state).collect();
    assert_eq!(reported, [TaskRunning, TaskKilling, TaskKilled]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_result_is_reported_once_per_change() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let _agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let mut checked = task("checked", "until [ -e enough ]; do sleep 0.01; done");
    // Exits with 4 three times, then with 5, which lets the task finish.
    let probe = "echo >> tries; [ $(wc -l < tries) -le 3 ] && exit 4; touch enough; exit 5";
    let command = v1::CommandInfo { value: Some(probe.to_owned()), ..Default::default() };
    checked.check = Some(v1::CheckInfo {
        r#type: Some(v1::check_info::Type::Command.into()),
        command: Some(v1::check_info::Command { command }),
        delay_seconds: Some(0.0),
        interval_seconds: Some(0.05),
        ..Default::default()
    });
    master.launch(checked).await;
    master.wait_state("checked", TaskFinished).await;
    let reported = master.received.lock().expect("a lock").statuses("checked");
    let code = |status: &v1::TaskStatus| status.check_status?.command?.exit_code;
    let mut codes: Vec<_> = reported.iter().map(code).collect();
    codes.dedup();
    assert!(codes.starts_with(&[None, Some(4)]), "{codes:?}");
    assert!(reported.len() <= 5, "{reported:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_killed_while_its_uri_hangs_never_runs() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let _agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    // Accepts connections and never responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = silent.local_addr().expect("an address").port();
    let mut hanging = task("hanging", "true");
    if let Some(command) = &mut hanging.command {
        let value = format!("http://127.0.0.1:{port}/file");
        command.uris = vec![v1::command_info::Uri { value, ..Default::default() }];
    }
    master.launch(hanging).await;
    let (_connection, _) = silent.accept().expect("the fetcher connects");
    master.kill("hanging", None).await;
    let status = master.wait_state("hanging", TaskKilled).await;
    assert_eq!(status.reason(), Reason::TaskKilledDuringLaunch);
    assert_eq!(master.received.lock().expect("a lock").states("hanging"), [TaskKilled]);
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_run_as_their_user() {
    if !nix::unistd::geteuid().is_root() {
        support::skip("requires root");
        return;
    }
    for (flag, script) in [
        ("--switch_user=true", "[ $(id -un) = nobody ] && touch mine && ! touch /etc/not-mine"),
        ("--switch_user=false", "[ $(id -un) = root ]"),
    ] {
        let work = tempfile::Builder::new().permissions(open_to_all()).tempdir().expect("created");
        let (master, _agent) = support::connected(work.path(), &[flag]).await;
        let mut other = task("other", script);
        if let Some(command) = &mut other.command {
            command.user = Some("nobody".to_owned());
        }
        master.launch(other).await;
        master.wait_state("other", TaskFinished).await;
    }
}

fn open_to_all() -> std::fs::Permissions {
    std::os::unix::fs::PermissionsExt::from_mode(0o755)
}

#[tokio::test(flavor = "multi_thread")]
async fn log_rotation_bounds_task_output() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let flags = ["--max_stdout_size=64KB", "--logrotate_stdout_options=rotate 2"];
    let mut agent = AgentProcess::start_with(&master, work.path(), &flags);
    master.wait_connected(1).await;
    let go = work.path().join("go");
    let script = format!(
        "yes | head -c 1000000; until [ -e {} ]; do sleep 0.01; done; \
         yes | head -c 1000000; cat; echo end; echo error >&2",
        go.display()
    );
    master.launch(task("writes", &script)).await;
    master.wait_state("writes", TaskRunning).await;
    // Rotation continues while the agent is down.
    agent.kill();
    std::fs::write(&go, "").expect("written");
    agent.restart();
    master.wait_state("writes", TaskFinished).await;
    let sandbox = support::containers::sandbox(work.path(), "writes");
    let read = |name: &str| std::fs::read_to_string(sandbox.join(name)).expect("output");
    assert!(read("stdout").ends_with("y\nend\n"));
    assert_eq!(read("stderr"), "error\n");
    for name in ["stdout", "stdout.1", "stdout.2"] {
        assert!((1..=64 << 10).contains(&read(name).len()), "{name}");
    }
    assert!(!sandbox.join("stdout.3").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn executor_shutdown_honors_the_task_grace_period() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--executor_shutdown_grace_period=0secs"];
    let (master, _agent) = support::connected(work.path(), &flags).await;
    let script = "trap 'sleep 0.2; exit 7' TERM; touch ready; while :; do sleep 0.05; done";
    master.launch(v1::TaskInfo { kill_policy: Some(long_grace()), ..task("t", script) }).await;
    support::poll("trap", || sandbox(work.path(), "t").join("ready").exists().then_some(()));
    let (framework_id, executor_id) = (FRAMEWORK.to_owned(), "t".to_owned());
    let shutdown = ShutdownExecutor { framework_id, executor_id, index: master.next_index() };
    master.send(to_agent::Message::ShutdownExecutor(shutdown)).await;
    assert_eq!(wait_terminal(&master, "t").await.message(), "Command exited with status 7");
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_are_found_and_run_as_by_execvp() {
    let [work, closed, open] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    let (master, _agent) = support::connected(work.path(), &[]).await;
    for directory in [&closed, &open] {
        std::fs::write(directory.path().join("script"), "echo $1 all the same").expect("written");
    }
    std::fs::set_permissions(open.path().join("script"), open_to_all()).expect("changed");
    let path = format!("{}:{}", closed.path().display(), open.path().display());
    let command = serde_json::json!({
        "shell": false,
        "value": "script",
        "arguments": ["script", "runs"],
        "environment": { "variables": [{ "name": "PATH", "value": path }] },
    });
    let command = protocol::json::from_slice(command.to_string().as_bytes()).ok();
    let text = output_of(&master, work.path(), v1::TaskInfo { command, ..task("t", "") }).await;
    assert_eq!(text, "runs all the same\n");
}
