//! End-to-end tests of reservation refinement and of agents held by a removal limit.

use crate::support::{Process, client, daemon, free_ports, wait_for};

fn run_json(words: &[&str], master: &str) -> Option<serde_json::Value> {
    let output = client(&[words, &["--json"]].concat(), master)?;
    Some(serde_json::from_str(&output).expect("JSON"))
}

/// Repeats a command until it lists `count` items, and returns them.
fn wait_for_list(words: &[&str], master: &str, count: usize) -> serde_json::Value {
    wait_for(&format!("{words:?} to list {count}"), || {
        run_json(words, master).filter(|listed| listed.as_array().map(Vec::len) == Some(count))
    })
}

/// Starts a master with these flags, and up to two agents. Also returns the master's address.
fn cluster(
    dir: &tempfile::TempDir,
    flags: &[&str],
    agents: usize,
) -> (Process, String, Vec<Process>) {
    let [port, agent_ports @ ..] = free_ports::<3>();
    let master = format!("127.0.0.1:{port}");
    let leader = Process::spawn(daemon("master", &port, dir.path()).args(flags));
    let follow = |port: &String| {
        Process::spawn(daemon("agent", port, dir.path()).args(["--master", &master]))
    };
    let agents = agent_ports[..agents].iter().map(follow).collect();
    (leader, master, agents)
}

#[test]
fn reservation_can_be_refined_to_a_child_role() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_master, master, _agents) = cluster(&dir, &[], 1);
    wait_for_list(&["agent", "list"], &master, 1);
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
    let listed = wait_for_list(&["agent", "list"], &master, 2);
    // An id suffix is enough.
    let changed = run_json(&["agent", "deactivate", "S1"], &master).expect("a response");
    assert_eq!(changed["agent_id"], listed[1]["agent_id"]);
    let listed = wait_for_list(&["agent", "list"], &master, 2);
    assert_eq!(
        (&listed[0]["state"], &listed[1]["state"]),
        (&"ACTIVE".into(), &"DEACTIVATED".into())
    );
    drop(agents);
    let held = wait_for_list(&["agent", "held"], &master, 1);
    assert_eq!(run_json(&["agent", "give-up", "nobody"], &master), None);
    let id = held[0]["agent_id"].as_str().expect("an id");
    let given_up = run_json(&["agent", "give-up", id], &master);
    assert_eq!(given_up.expect("a response")[0]["agent_id"], id);
    wait_for_list(&["agent", "held"], &master, 0);
    wait_for_list(&["agent", "list"], &master, 0);
}
