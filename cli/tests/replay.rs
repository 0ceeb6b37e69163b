//! Runs the `replay` commands on the journal of a real cluster.

use std::fs;
use std::path::Path;
use std::process::Output;

use journal::testing::{damage, files};

use crate::support::{self, free_ports, text};

fn mesolith(words: &[&str]) -> Output {
    let mut command = support::mesolith(words);
    // Small segments, so that some are sealed.
    command.env("MESOLITH_JOURNAL_SEGMENT_BYTES", "1000").output().expect("mesolith can be run")
}

/// Runs one task that exits with status 3, and returns the master's work directory.
fn journal(work_dir: &Path, task: &str) -> String {
    let [port, agent_port] = free_ports();
    let dir = work_dir.to_str().expect("UTF-8");
    let words = ["local", "--port", &port, "--agent-port", &agent_port, "--work-dir", dir];
    let ran = mesolith(&[&words[..], &["--", task]].concat());
    assert_eq!(ran.status.code(), Some(3), "{}", text(&ran.stderr));
    format!("{dir}/master-1")
}

struct Replay<'a>(&'a str);

impl Replay<'_> {
    /// Runs a `replay` command and returns its stdout.
    fn run(&self, verb: &str, words: &[&str]) -> String {
        let output = mesolith(&[&["replay", verb, self.0], words].concat());
        assert!(output.status.success(), "{verb} {words:?}: {}", text(&output.stderr));
        text(&output.stdout)
    }

    fn json(&self, verb: &str, words: &[&str]) -> serde_json::Value {
        let answer = self.run(verb, &[words, &["--json"]].concat());
        serde_json::from_str(&answer).expect("JSON")
    }

    /// Runs a `replay` command that must fail with status 2, and returns its stderr.
    fn error(&self, verb: &str, words: &[&str]) -> String {
        let output = mesolith(&[&["replay", verb, self.0], words].concat());
        assert_eq!(output.status.code(), Some(2), "{verb} {words:?}: {}", text(&output.stdout));
        text(&output.stderr)
    }
}

#[test]
fn replay_commands_read_a_clusters_history() {
    let work_dir = tempfile::tempdir().expect("a temporary directory");
    let dir = journal(work_dir.path(), "exit 3");
    let past = Replay(&dir);

    let launched = past.json("log", &["--event", "TaskLaunched"]);
    let task = launched["task_id"].as_str().expect("an id");
    let index = launched["index"].to_string();
    let of_task = past.run("log", &["--task", task]);
    assert!(of_task.contains("TASK_FAILED") && of_task.lines().all(|line| line.contains(task)));
    assert_eq!(past.run("log", &["--task", task, "--last", "1"]), last_line(&of_task));
    let time = launched["time"].as_str().expect("a time");
    assert!(past.run("log", &["--from", time, "--to", time]).contains(task));
    let csv = past.run("log", &["--agent", "S0", "--csv"]);
    assert!(csv.starts_with("index,term,committed,time,") && csv.contains("AgentRegistered"));

    let shown = past.run("show", &[&index]);
    let parts = ["Accept\n", "exit 3", "state changes", &format!("+ task_id={task}")];
    assert!(parts.iter().all(|part| shown.contains(part)), "{shown}");

    let staging = past.json("state", &["--at", &index, "--task", task]);
    let tasks = &staging["get_state"]["get_tasks"]["tasks"];
    assert_eq!((&tasks[0]["state"], &tasks[1]), (&"TASK_STAGING".into(), &serde_json::Value::Null));
    let now = past.run("state", &["--all"]);
    assert!(now.contains("TASK_FAILED") && now.contains("COMPLETED"), "{now}");
    assert!(!past.run("state", &[]).contains("TASK_FAILED"), "the task is completed");

    let difference = past.run("diff", &[&index]);
    assert!(difference.contains("state=TASK_STAGING → TASK_FAILED"), "{difference}");
    assert_eq!(past.json("diff", &["now", "now"])["changes"], serde_json::json!([]));

    let history = past.json("why", &[task]);
    let ending = history["ending"].as_str().expect("words");
    assert!(
        ending.ends_with("because its command failed: Command exited with status 3"),
        "{history}"
    );
    assert!(past.error("why", &[&task[..8]]).contains(&format!("mean {task}?")));
    let (framework, before) = (launched["framework_id"].as_str(), launched["index"].as_u64());
    let before = before.map(|index| (index - 1).to_string()).expect("an index");
    let at = ["--framework", framework.expect("an id"), "--at", &before];
    let why_not = past.json("why-not", &at);
    assert_eq!(why_not["roles"][0]["agents"][0]["verdict"], "OFFERED", "{why_not}");
    let too_much = past.run("why-not", &[&at[..], &["--needs", "cpus:100000"]].concat());
    assert!(too_much.contains("TOO_SMALL"), "{too_much}");

    let same = past.json("what-if", &["--from", "1"]);
    assert_eq!(same["would_have"]["waits"]["launched"], 1, "{same}");
    let limit = ["--from", "1", "--limit", "*=cpus:0.001"];
    assert_eq!(past.json("what-if", &limit)["would_have"]["waits"]["waiting"], 1);
    assert!(past.run("compare", &[&dir]).starts_with("same history from 0 to"));

    assert!(past.error("state", &["--task", &task[..8]]).contains(&format!("mean {task}?")));
    assert!(past.error("log", &["--task", &task[..8]]).contains(&format!("mean {task}?")));
    assert!(past.error("log", &["--cause", "UPDATE_WEIGHTS"]).contains("Weigh"));
    assert!(past.error("log", &["--from", "3", "--to", "2"]).contains("comes before"));
    let updates = past.run("log", &["--agent", "S0", "--event", "TaskUpdated"]);
    assert!(updates.contains("TASK_FAILED"), "{updates}");
    assert!(past.error("show", &["9999"]).contains("which goes from entry 0 ("));
    assert!(past.error("state", &["--at", "1999-01-01"]).contains("outside of the history"));
}

/// The entries in the other segments are still printed.
#[test]
fn corrupt_segment_is_skipped() {
    let work_dir = tempfile::tempdir().expect("a temporary directory");
    let closed = work_dir.path().join("master-1/history-*");
    // Segments are sealed in the background.
    let waits =
        format!("for i in $(seq 300); do ls {} && exit 3; sleep 0.1; done", closed.display());
    let dir = journal(work_dir.path(), &waits);
    let closed = files(Path::new(&dir), "history-");
    let path = &closed[closed.len() / 2];
    damage(path);

    let run = |verb| {
        let output = mesolith(&["replay", verb, &dir]);
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };
    let name = path.file_name().expect("a name").to_string_lossy();
    let (code, _, stderr) = run("verify");
    assert!(code == Some(1) && stderr.contains(&*name), "{stderr}");
    let (code, stdout, stderr) = run("log");
    assert!(code == Some(0) && stderr.contains(&*name), "{stderr}");
    fs::remove_file(path).expect("removed");
    let (code, expected, _) = run("log");
    assert_eq!((code, stdout), (Some(0), expected));
}

fn last_line(text: &str) -> String {
    format!("{}\n", text.lines().last().unwrap_or_default())
}
