//! Checks the dependencies between crates, and that pure crates have no I/O dependencies.

use crate::tree;

/// Lists the packages that `package` needs to run, in a format of `cargo tree`.
fn tree_of(package: &str, format: &str) -> String {
    tree::cargo_tree(&format!("--package {package} --edges normal"), format)
}

fn dependencies(package: &str) -> Vec<String> {
    let text = tree_of(package, "{p}");
    let names = text.lines().filter_map(|line| line.split_whitespace().next());
    names.map(str::to_owned).collect()
}

fn check(package: &str, forbidden: &[&str]) {
    let found = dependencies(package);
    assert!(found.contains(&package.to_owned()), "cargo tree does not list {package}");
    let found: Vec<_> = found.iter().filter(|name| forbidden.contains(&name.as_str())).collect();
    assert!(found.is_empty(), "{package} depends on {found:?}");
}

const WORKSPACE_CRATES: [&str; 10] = [
    "statemachine",
    "journal",
    "protocol",
    "master",
    "agent",
    "history",
    "query",
    "replay",
    "cli",
    "proptests",
];

/// Returns all workspace crates except `allowed`.
fn crates_except(allowed: &[&str]) -> Vec<&'static str> {
    WORKSPACE_CRATES.into_iter().filter(|name| !allowed.contains(name)).collect()
}

#[test]
fn the_core_has_no_io_clock_or_randomness() {
    let outside = ["tokio", "async-std", "rand", "getrandom", "chrono", "time", "uuid", "hyper"];
    check("statemachine", &outside);
    check("statemachine", &["prost", "tonic", "redb", "openraft", "nix", "tracing"]);
    check("statemachine", &crates_except(&["statemachine"]));
}

#[test]
fn the_scheduler_has_no_io_clock_or_randomness() {
    check("scheduler-core", &["tokio", "rand", "getrandom", "hyper", "prost", "nix", "tracing"]);
    check("scheduler-core", &crates_except(&["statemachine"]));
    check("container-model", &["libc", "nix", "tokio", "protocol"]);
    check("scheduler-api", &crates_except(&["statemachine", "protocol"]));
}

#[test]
fn a_format_imports_no_other_and_a_launch_parses_no_document() {
    check("marathon", &["chronos", "scheduler-api"]);
    check("chronos", &["marathon", "scheduler-api"]);
    check("scheduler-admission", &["marathon", "chronos"]);
    check("scheduler-render", &["marathon", "chronos", "scheduler-admission"]);
}

#[test]
fn the_journal_does_not_depend_on_mesos_types() {
    check("journal", &["prost", "tonic", "axum", "hyper"]);
    check("journal", &crates_except(&["journal"]));
}

/// tokio is allowed, because tonic's generated services need it.
#[test]
fn the_protocol_has_no_storage_or_cluster_logic() {
    check("protocol", &["rand", "redb", "openraft", "nix", "tracing-subscriber"]);
    check("protocol", &crates_except(&["protocol"]));
    check("libprocess", &crates_except(&["protocol"]));
}

/// The sources are checked too, because `protocol` brings in tokio and `std` has a clock and I/O.
#[test]
fn the_agent_core_and_the_controllers_have_no_io_clock_or_randomness() {
    check("controllers", &["nix", "rand", "redb"]);
    check("controllers", &crates_except(&["statemachine", "protocol"]));
    check("agent-core", &["agent-sys", "agent-shim", "agent-containers", "nix", "rand", "redb"]);
    let forbidden = [
        "tokio",
        "::now()",
        ".elapsed()",
        "new_v4",
        "HashMap",
        "fs::",
        "std::env",
        "std::process",
        "std::thread",
    ];
    for folder in ["agent/core/src", "agent/model/src", "scheduler/controllers/src"] {
        let sources = tree::files(&tree::root().join(folder), &[".rs"]);
        for file in sources.iter().filter(|file| !tree::shown(file).contains("/tests")) {
            for line in tree::lines(file).iter().take_while(|line| *line != "mod tests {") {
                assert!(
                    !forbidden.iter().any(|it| line.contains(it)),
                    "{}: {line}",
                    file.display()
                );
            }
        }
    }
}

#[test]
fn client_libraries_depend_only_on_the_protocol() {
    check("zookeeper", &crates_except(&["protocol"]));
    check("mesolith-framework", &crates_except(&["protocol"]));
    check("libmesos", &crates_except(&["protocol"]));
    check("dns", &crates_except(&["protocol"]));
}

/// The release workflow builds it for macOS.
#[test]
fn the_client_needs_no_daemon_journal_or_linux() {
    check("cli-client", &crates_except(&["statemachine", "protocol"]));
    check(
        "cli-client",
        &["caps", "cgroups-rs", "seccompiler", "syscalls", "modules", "mimalloc", "instant-acme"],
    );
    let mut found = dependencies("cli-client");
    found.retain(|name| name.starts_with("agent-") || name.starts_with("netlink-"));
    assert!(found.is_empty(), "cli-client depends on {found:?}");
}

#[test]
fn the_agent_does_not_depend_on_cluster_state() {
    check("agent", &crates_except(&["agent", "protocol"]));
}

#[test]
fn replay_needs_no_master() {
    check("history", &crates_except(&["history", "statemachine", "journal", "protocol"]));
    check("query", &crates_except(&["query", "history", "statemachine", "journal", "protocol"]));
    check(
        "replay",
        &crates_except(&["replay", "query", "history", "statemachine", "journal", "protocol"]),
    );
}

#[test]
fn the_master_does_not_depend_on_the_replay_tools() {
    check("master", &["replay"]);
}

#[test]
fn shared_server_code_depends_on_neither_daemon() {
    check("protocol-server", &crates_except(&["protocol"]));
    check("modules", &crates_except(&["protocol"]));
}

#[test]
fn the_shipped_binary_has_no_planted_bugs() {
    let has_simulation = |package| tree_of(package, "{f}").contains("simulation");
    assert!(has_simulation("proptests") && !has_simulation("cli"));
}
