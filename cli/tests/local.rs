//! End-to-end tests of the CLI against `mesolith local` clusters.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{DEADLINE, eventually, free_ports, mesolith, text};

/// Runs one command on a temporary cluster.
fn local(command: &[&str]) -> Output {
    let [port, agent_port] = free_ports();
    let words = ["local", "--port", &port, "--agent-port", &agent_port, "--"];
    mesolith(&[&words, command].concat()).output().expect("mesolith can be run")
}

/// A running cluster and its JSON report.
struct Cluster {
    process: Child,
    report: serde_json::Value,
}

impl Drop for Cluster {
    /// Stops the cluster even if the test failed. SIGKILL alone would leave its tasks running.
    fn drop(&mut self) {
        if matches!(self.process.try_wait(), Ok(None)) {
            let _ = kill(Pid::from_raw(self.process.id() as i32), Signal::SIGTERM);
        }
        let deadline = Instant::now() + DEADLINE;
        while matches!(self.process.try_wait(), Ok(None)) && Instant::now() < deadline {
            sleep(Duration::from_millis(20));
        }
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Cluster {
    fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a cluster with these environment variables.
    fn start_with(environment: &[(&str, &str)]) -> Self {
        let [port, agent_port] = free_ports();
        let words = ["local", "--json", "--port", &port, "--agent-port", &agent_port];
        let mut command = mesolith(&words);
        command.envs(environment.iter().copied());
        let started = command.stdout(Stdio::piped()).spawn();
        let mut process = started.expect("mesolith can be run");
        let mut line = String::new();
        let stdout = process.stdout.take().expect("a pipe");
        BufReader::new(stdout).read_line(&mut line).expect("a line of text");
        let report = serde_json::from_str(&line).expect("one line of JSON");
        Self { process, report }
    }

    fn master(&self) -> &str {
        self.report["masters"][0]["address"].as_str().expect("an address")
    }

    fn work_dir(&self) -> &Path {
        Path::new(self.report["work_dir"].as_str().expect("a directory"))
    }

    /// Returns the pids of the master and the agent.
    fn pids(&self) -> [i64; 2] {
        ["masters", "agents"].map(|kind| self.report[kind][0]["pid"].as_i64().expect("a pid"))
    }

    /// Starts a long-running task. Returns its pid and its `execute` client.
    fn start_task(&self) -> (i64, Child) {
        let mark = self.work_dir().join("mark");
        let script = format!("echo $$ > {}; exec sleep 600", mark.display());
        let words = ["execute", "--master", self.master(), &script];
        let started = mesolith(&words).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let client = started.expect("mesolith can be run");
        let mut pid = None;
        eventually("the task has begun", || {
            let mark = fs::read_to_string(&mark).ok();
            pid = mark.and_then(|mark| mark.trim().parse().ok());
            pid.is_some()
        });
        (pid.expect("just found"), client)
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.process.id() as i32), signal).expect("the cluster runs");
    }
}

/// Returns a master's response to `GET /version`.
fn version(master: &str) -> serde_json::Value {
    let mut stream = std::net::TcpStream::connect(master).expect("an open connection");
    let request = format!("GET /version HTTP/1.1\r\nHost: {master}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut reply = String::new();
    stream.read_to_string(&mut reply).expect("text");
    let (_, body) = reply.split_once("\r\n\r\n").expect("a body");
    serde_json::from_str(body).expect("JSON")
}

/// Returns whether a process exists and is not a zombie.
fn runs(pid: i64) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"));
    stat.is_ok_and(|stat| !stat.contains(") Z "))
}

#[test]
fn local_runs_a_command_and_returns_its_exit_code() {
    let output = local(&["echo out; echo err >&2; exit 3"]);
    let shown = (text(&output.stdout), text(&output.stderr), output.status.code());
    assert_eq!(shown, ("out\n".into(), "err\n".into(), Some(3)));
}

#[test]
fn pruned_journal_is_verified_from_its_snapshot() {
    let small = [
        ("MESOLITH_JOURNAL_SNAPSHOT_ENTRIES", "3"),
        ("MESOLITH_JOURNAL_SEGMENT_BYTES", "1"),
        ("MESOLITH_JOURNAL_MAX_BYTES", "0"),
    ];
    let mut cluster = Cluster::start_with(&small);
    let ran = mesolith(&["execute", "--master", cluster.master(), "true"]).status();
    assert!(ran.expect("mesolith can be run").success());
    let json = |words: &[&str]| -> serde_json::Value {
        let output = mesolith(words).output().expect("mesolith can be run");
        assert!(output.status.success(), "{words:?}: {}", text(&output.stderr));
        serde_json::from_slice(&output.stdout).expect("JSON")
    };
    let show = ["quorum", "show", "--json", "--master", cluster.master()];
    eventually("the history begins later", || json(&show)["first_index"].as_u64() > Some(1));
    let master = cluster.work_dir().join("master-1");
    let report = json(&["replay", "verify", "--json", master.to_str().expect("UTF-8")]);
    assert!(report["first"].as_u64() > Some(1), "{report}");
    let gone = mesolith(&["events", "--from", "1", "--master", cluster.master()]).output();
    let gone = gone.expect("mesolith can be run");
    assert_eq!(gone.status.code(), Some(1));
    let stderr = text(&gone.stderr);
    assert!(stderr.contains("index 1 has been pruned: the journal begins at"), "{stderr}");
    cluster.signal(Signal::SIGTERM);
    cluster.process.wait().expect("our child");
}

#[test]
fn command_without_agents_is_a_usage_error() {
    let output = mesolith(&["local", "--agents", "0", "--", "true"]).output();
    let output = output.expect("mesolith can be run");
    let shown = text(&output.stderr);
    assert!(shown.contains("a command requires at least one agent"), "{shown}");
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn several_words_are_a_program_and_its_arguments() {
    let output = local(&["/bin/echo", "$HOME", "a  b"]);
    let shown = (text(&output.stdout), output.status.code());
    assert_eq!(shown, ("$HOME a  b\n".into(), Some(0)), "{}", text(&output.stderr));
}

#[test]
fn daemons_disable_huge_pages_but_tasks_keep_them() {
    let has_huge_pages = |pid: i64| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("a process");
        status.contains("THP_enabled:\t1")
    };
    let cluster = Cluster::start();
    let (task, mut client) = cluster.start_task();
    assert_eq!(cluster.pids().map(has_huge_pages), [false; 2]);
    assert_eq!(has_huge_pages(task), has_huge_pages(std::process::id().into()));
    cluster.signal(Signal::SIGTERM);
    eventually("the task has ended", || !runs(task));
    client.wait().expect("the client ends");
}

#[test]
fn sigterm_stops_the_cluster_and_its_tasks() {
    let mut cluster = Cluster::start();
    let (task, mut client) = cluster.start_task();
    cluster.signal(Signal::SIGTERM);
    let status = cluster.process.wait().expect("our child");
    assert_eq!(status.code(), Some(0));
    assert!(!runs(task), "the task outlives its cluster");
    assert!(!cluster.pids().into_iter().any(runs), "a member outlives its cluster");
    assert!(!cluster.work_dir().exists(), "the temporary directory remains");
    client.kill().expect("our child");
    client.wait().expect("our child");
}

#[test]
fn members_die_with_a_cluster_that_is_killed() {
    let mut cluster = Cluster::start();
    cluster.signal(Signal::SIGKILL);
    cluster.process.wait().expect("our child");
    eventually("the members are gone", || !cluster.pids().into_iter().any(runs));
    fs::remove_dir_all(cluster.work_dir()).expect("what it could not remove itself");
}

#[test]
fn interrupting_a_client_kills_its_task() {
    let mut cluster = Cluster::start();
    let (task, mut client) = cluster.start_task();
    kill(Pid::from_raw(client.id() as i32), Signal::SIGINT).expect("the client runs");
    assert_eq!(client.wait().expect("our child").code(), Some(130));
    eventually("the task is gone", || !runs(task));
    cluster.signal(Signal::SIGINT);
    assert_eq!(cluster.process.wait().expect("our child").code(), Some(0));
}

#[test]
fn interrupted_client_prints_the_remaining_output() {
    let cluster = Cluster::start();
    let [go, done] = ["go", "done"].map(|name| cluster.work_dir().join(name));
    let wait = format!("until [ -e {} ]; do sleep 0.01; done", go.display());
    let script = format!("echo first; {wait}; echo last; touch {}; exec sleep 600", done.display());
    let words = ["execute", "--master", cluster.master(), &script];
    let mut client = mesolith(&words).stdout(Stdio::piped()).spawn().expect("mesolith can be run");
    let mut lines =
        BufReader::new(client.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    assert_eq!(lines.next().as_deref(), Some("first"));
    let signal = |it| kill(Pid::from_raw(client.id() as i32), it).expect("the client runs");
    signal(Signal::SIGSTOP);
    fs::write(go, "").expect("written");
    eventually("the task has written its output", || done.exists());
    signal(Signal::SIGINT);
    signal(Signal::SIGCONT);
    assert_eq!(lines.collect::<Vec<_>>(), ["last"]);
    assert_eq!(client.wait().expect("our child").code(), Some(130));
}

#[test]
fn client_with_blocked_stdout_can_be_interrupted() {
    let cluster = Cluster::start();
    let script = "echo $$; head -c 4M /dev/zero; exec sleep 600";
    let words = ["execute", "--master", cluster.master(), script];
    let mut client = mesolith(&words).stdout(Stdio::piped()).spawn().expect("mesolith can be run");
    let (mut output, mut task) =
        (BufReader::new(client.stdout.take().expect("a pipe")), String::new());
    output.read_line(&mut task).expect("a line");
    output.read_exact(&mut [0]).expect("the beginning of the rest");
    kill(Pid::from_raw(client.id() as i32), Signal::SIGINT).expect("the client runs");
    eventually("its end", || client.try_wait().expect("our child").is_some());
    assert_eq!(client.wait().expect("our child").code(), Some(130));
    eventually("the task is gone", || !runs(task.trim().parse().expect("a pid")));
}

#[test]
fn output_that_cannot_be_written_is_a_failure() {
    let cluster = Cluster::start();
    let full = fs::File::options().write(true).open("/dev/full").expect("opened");
    let words = ["execute", "--master", cluster.master(), "printf x"];
    let output = mesolith(&words).stdout(full).output().expect("mesolith can be run");
    assert_eq!(output.status.code(), Some(1));
    assert!(
        text(&output.stderr).contains("cannot write the task's output"),
        "{}",
        text(&output.stderr)
    );
}

#[test]
fn listings_and_the_journal_show_what_happened() {
    let mut cluster = Cluster::start();
    let run = |words: &[&str]| {
        let output = mesolith(words).output().expect("mesolith can be run");
        assert!(output.status.success(), "{words:?}: {}", text(&output.stderr));
        text(&output.stdout)
    };
    let master = cluster.master().to_owned();
    run(&["execute", "--master", &master, "--name", "greets", "echo hello"]);
    let commit = Command::new("git").args(["rev-parse", "HEAD"]).output();
    // The build may override the commit.
    let is_given = option_env!("MESOLITH_GIT_SHA").is_some();
    if let Some(commit) = commit.ok().filter(|it| it.status.success() && !is_given) {
        assert_eq!(version(&master)["git_sha"], text(&commit.stdout).trim());
    }
    let tasks = run(&["task", "list", "--all", "--json", "--master", &master]);
    let tasks: serde_json::Value = serde_json::from_str(&tasks).expect("JSON");
    assert_eq!(tasks[0]["state"], "TASK_FINISHED", "{tasks}");
    let task_id = tasks[0]["task_id"].as_str().expect("an id");
    assert!(task_id.starts_with("greets-"), "{task_id}");
    assert_eq!(run(&["task", "log", "--master", &master, task_id]), "hello\n");
    assert!(run(&["agent", "list", "--master", &master]).contains("ACTIVE"));
    assert!(run(&["framework", "list", "--all", "--master", &master]).contains("COMPLETED"));
    assert!(run(&["quorum", "show", "--master", &master]).contains(&master));
    let journal = cluster.report["masters"][0]["work_dir"].as_str().expect("a directory");
    let log = run(&["replay", "log", journal]);
    assert!(log.contains("TaskLaunched") && log.contains(task_id), "{log}");
    assert!(run(&["replay", "verify", journal]).starts_with("sound: "));
    cluster.signal(Signal::SIGTERM);
    cluster.process.wait().expect("our child");
}

#[test]
fn events_are_shown_from_any_index_and_as_they_happen() {
    let mut cluster = Cluster::start();
    let master = cluster.master().to_owned();
    let execute = |name: &str| {
        let ran = mesolith(&["execute", "--master", &master, "--name", name, "true"]).status();
        assert!(ran.expect("mesolith can be run").success());
    };
    let run = |words: &[&str]| {
        let output = mesolith(&[&["events", "--master", &master], words].concat()).output();
        let output = output.expect("mesolith can be run");
        assert!(output.status.success(), "{words:?}: {}", text(&output.stderr));
        text(&output.stdout).lines().map(str::to_owned).collect::<Vec<_>>()
    };
    execute("first");
    let launched = run(&["--event", "TaskLaunched", "--json"]);
    let launched: Vec<serde_json::Value> =
        launched.iter().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    assert_eq!((launched.len(), &launched[0]["event"]), (1, &"TaskLaunched".into()));
    let index = launched[0]["index"].to_string();
    let later = run(&["--from", &index]);
    let journal = cluster.report["masters"][0]["work_dir"].as_str().expect("a directory");
    let log = mesolith(&["replay", "log", "--from", &index, journal]).output();
    let log = text(&log.expect("mesolith can be run").stdout);
    // Later events appear in only one of the two, and the file may lag on what is committed.
    for (shown, logged) in later.iter().zip(log.lines()) {
        assert!(logged.starts_with(shown), "{shown} is not {logged}");
    }
    assert!(later.len() > 1 && later.len() < run(&[]).len());

    let words = ["events", "--follow", "--event", "TaskLaunched", "--master", &master];
    let mut follower = mesolith(&words).stdout(Stdio::piped()).spawn().expect("can be run");
    let mut stream = BufReader::new(follower.stdout.take().expect("a pipe"));
    let (done, is_done) = std::sync::mpsc::channel();
    let reader = std::thread::spawn(move || {
        let mut line = String::new();
        stream.read_line(&mut line).expect("text");
        // The receiver is gone if the test has failed.
        let _ = done.send(());
        line
    });
    let deadline = Instant::now() + DEADLINE;
    // A follower receives only the events after it has connected, so keep launching.
    while is_done.try_recv().is_err() {
        assert!(Instant::now() < deadline, "the follower prints nothing");
        execute("later");
    }
    let line = reader.join().expect("no panic");
    assert!(line.contains("TaskLaunched") && line.contains("later-"), "{line}");
    follower.kill().expect("our child");
    follower.wait().expect("our child");
    cluster.signal(Signal::SIGTERM);
    cluster.process.wait().expect("our child");
}

#[test]
fn output_is_copied_from_rotated_files() {
    let sizes =
        [("MESOLITH_MAX_STDOUT_SIZE", "10KB"), ("MESOLITH_LOGROTATE_STDOUT_OPTIONS", "rotate 100")];
    let cluster = Cluster::start_with(&sizes);
    let run = |words: &[&str]| {
        let output = mesolith(words).env("MESOLITH_MASTER", cluster.master()).output();
        text(&output.expect("mesolith can be run").stdout)
    };
    let numbers: Vec<String> = (1..=20_000).map(|number| number.to_string()).collect();
    let lines = numbers.join("\n") + "\n";
    assert!(run(&["execute", "--name", "count", "seq 20000"]) == lines, "all of it, in order");
    let tasks: serde_json::Value =
        serde_json::from_str(&run(&["task", "list", "--all", "--json"])).expect("JSON");
    let id = tasks[0]["task_id"].as_str().expect("an id");
    assert!(run(&["task", "log", id]) == lines, "afterwards, too");
}

#[test]
fn port_in_use_is_reported() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("a bound socket").port().to_string();
    let [agent_port, _] = free_ports();
    let words = ["local", "--port", &port, "--agent-port", &agent_port];
    let output = mesolith(&words).output().expect("mesolith can be run");
    assert_eq!(output.status.code(), Some(1));
    let expected = format!("cannot listen on port {port}, which master-1 needs");
    assert!(text(&output.stderr).contains(&expected), "{}", text(&output.stderr));
}

#[test]
fn unreachable_cluster_fails_immediately() {
    let [port, _] = free_ports();
    let master = format!("127.0.0.1:{port}");
    let output = mesolith(&["task", "list", "--master", &master]).output();
    let output = output.expect("mesolith can be run");
    assert_eq!((output.status.code(), output.stdout.is_empty()), (Some(1), true));
    let error = text(&output.stderr);
    assert!(error.starts_with("mesolith: cannot list tasks: no master is reachable"), "{error}");
}

#[test]
fn a_directory_without_a_journal_cannot_be_replayed() {
    let empty = tempfile::tempdir().expect("a temporary directory");
    let directory = empty.path().to_str().expect("plain text");
    for verb in ["log", "verify"] {
        let output = mesolith(&["replay", verb, directory]).output().expect("mesolith can be run");
        assert_eq!(output.status.code(), Some(2), "{verb}");
        assert!(text(&output.stderr).contains("holds no journal"), "{}", text(&output.stderr));
    }
}

#[test]
fn output_has_no_passwords_control_characters_or_formulas() {
    let cluster = Cluster::start();
    let run = |words: &[&str]| {
        let output = mesolith(words).env("MESOLITH_MASTER", cluster.master()).output();
        let output = output.expect("mesolith can be run");
        let printed = text(&output.stdout) + &text(&output.stderr);
        let is_safe = !printed.contains("hunter2") && !printed.contains(['\u{9b}', '\u{202e}']);
        assert!(is_safe && printed.contains("=1+1"), "{words:?}: {printed:?}");
        printed
    };
    let uri = format!("http://me:hunter2@{}/missing", cluster.master());
    run(&["execute", "--name", "=1+1\u{202e}", "--uri", &uri, "echo \u{9b}"]);
    let launch = run(&["events", "--event", "TaskLaunched", "--json"]);
    let launch: serde_json::Value = serde_json::from_str(&launch).expect("JSON");
    let (task, index) = (launch["task_id"].as_str().expect("an id"), launch["index"].to_string());
    let dir = cluster.report["masters"][0]["work_dir"].as_str().expect("a directory");
    for words in [
        &["events"][..],
        &["task", "list", "--all"],
        &["framework", "list", "--all"],
        &["replay", "log", dir],
        &["replay", "show", dir, &index],
        &["replay", "state", dir, "--task", task],
        &["replay", "diff", dir, "1"],
        &["replay", "why", dir, task],
    ] {
        run(words);
        run(&[words, &["--json"]].concat());
    }
    let csv = run(&["replay", "log", dir, "--csv"]);
    assert!(csv.contains(",'=1+1") && !csv.contains(",=1+1"), "{csv}");
}
