//! End-to-end tests of reservation refinement and of agents held by a removal limit.

use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Timeout for every wait.
const DEADLINE: Duration = Duration::from_secs(60);

/// A process that is killed when the test ends.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn start(dir: &tempfile::TempDir, words: &[&str]) -> Process {
    let work_dir = dir.path().join(words.join("").replace('/', ""));
    let mut command = Command::new(env!("CARGO_BIN_EXE_mesolith"));
    command.args(words).arg("--ip").arg("127.0.0.1").arg("--work-dir").arg(work_dir);
    Process(command.stderr(Stdio::null()).spawn().expect("mesolith can be run"))
}

fn run_json(words: &[&str], master: &str) -> Option<serde_json::Value> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mesolith"));
    command.args(words).args(["--json", "--master", master]);
    let output = command.output().expect("mesolith can be run");
    output.status.success().then(|| serde_json::from_slice(&output.stdout).expect("JSON"))
}

/// Repeats a command until it lists `count` items, and returns them.
fn eventually(words: &[&str], master: &str, count: usize) -> serde_json::Value {
    let deadline = Instant::now() + DEADLINE;
    loop {
        let listed = run_json(words, master);
        if let Some(listed) = &listed
            && listed.as_array().map(Vec::len) == Some(count)
        {
            return listed.clone();
        }
        assert!(Instant::now() < deadline, "{words:?} does not list {count}: {listed:?}");
        sleep(Duration::from_millis(50));
    }
}

/// Starts a master with these flags and `agents` agents. Also returns the master's address.
fn cluster(
    dir: &tempfile::TempDir,
    flags: &[&str],
    agents: usize,
) -> (Process, String, Vec<Process>) {
    let listeners: Vec<_> = (0..=agents).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    let ports = listeners.into_iter().map(|it| it.and_then(|it| it.local_addr()));
    let ports: Vec<_> = ports.map(|it| it.expect("a free port").port().to_string()).collect();
    let master = format!("127.0.0.1:{}", ports[0]);
    let leader = start(dir, &[&["master", "--port", &ports[0]], flags].concat());
    let follow = |port: &String| start(dir, &["agent", "--port", port, "--master", &master]);
    let agents = ports[1..].iter().map(follow).collect();
    (leader, master, agents)
}

#[test]
fn reservation_can_be_refined_to_a_child_role() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_master, master, _agents) = cluster(&dir, &[], 1);
    eventually(&["agent", "list"], &master, 1);
    run_json(&["reserve", "S0", "mem:64", "--role", "eng"], &master).expect("a response");
    let web = ["reserve", "S0", "mem:32", "--role", "eng/web", "--of", "eng"];
    let held = run_json(&web, &master).expect("a response");
    let role = |row: &serde_json::Value| format!("{} {}", row["role"], row["resources"]);
    let held: Vec<_> = held.as_array().expect("rows").iter().map(role).collect();
    assert_eq!(held, [r#""eng" "mem:32""#, r#""eng/web" "mem:32""#]);
}

#[test]
fn held_agents_are_listed_and_marked_unreachable() {
    let dir = tempfile::tempdir().expect("a directory");
    let limits = ["--agent-removal-rate-limit=1/1weeks", "--agent-reregister-timeout=1ms"];
    let (_master, master, agents) = cluster(&dir, &limits, 2);
    let listed = eventually(&["agent", "list"], &master, 2);
    // An id suffix is enough.
    let changed = run_json(&["agent", "deactivate", "S1"], &master).expect("a response");
    assert_eq!(changed["agent_id"], listed[1]["agent_id"]);
    let listed = eventually(&["agent", "list"], &master, 2);
    assert_eq!(
        (&listed[0]["state"], &listed[1]["state"]),
        (&"ACTIVE".into(), &"DEACTIVATED".into())
    );
    drop(agents);
    let held = eventually(&["agent", "held"], &master, 1);
    assert_eq!(run_json(&["agent", "give-up", "nobody"], &master), None);
    let id = held[0]["agent_id"].as_str().expect("an id");
    let given_up = run_json(&["agent", "give-up", id], &master);
    assert_eq!(given_up.expect("a response")[0]["agent_id"], id);
    eventually(&["agent", "held"], &master, 0);
    eventually(&["agent", "list"], &master, 0);
}
