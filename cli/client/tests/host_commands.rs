//! The client-only binary explains which commands it cannot run. The live scenario `client` runs the others.

use std::process::Command;

const EXPLANATION: &str = "this is the client-only build; use the whole `mesolith` binary";

/// Returns the exit code and stderr of a command line, which must not create a file.
fn run(line: &str) -> (Option<i32>, String) {
    let home = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(env!("CARGO_BIN_EXE_mesolith-client"));
    command.args(line.split(' ')).env_clear().env("HOME", home.path()).current_dir(home.path());
    // A command that is wrongly accepted must not reach a real cluster.
    let master = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    command.env("MESOLITH_MASTER", master.local_addr().expect("its address").to_string());
    let output = command.output().expect("the client");
    assert_eq!(home.path().read_dir().expect("readable").count(), 0, "{line}");
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn a_host_command_names_the_whole_binary() {
    for line in [
        "init",
        "help join",
        "--logging-level info master --work_dir=d",
        "--json --context c replay log",
        "agent --master m.invalid:5050 --work-dir d",
        "agent stop-containers",
        "node add host.invalid",
        "node upgrade",
        "node login --work-dir d",
        "node run agent --work-dir d",
        "backup create d",
        "backup restore b --work-dir d --address m.invalid:5050",
        "quorum recover --work-dir d --address m.invalid:5050",
        "secret key export keys --work-dir d",
    ] {
        let (code, stderr) = run(line);
        assert!(code == Some(1) && stderr.contains(EXPLANATION), "{line}: {code:?} {stderr}");
    }
}

#[test]
fn help_and_misspellings_are_not_host_commands() {
    for (line, expected) in [
        ("help", 0),
        ("agent --help", 0),
        ("help agent list", 0),
        ("agent lsit", 2),
        ("inti", 2),
        ("--context", 2),
    ] {
        let (code, stderr) = run(line);
        assert!(
            code == Some(expected) && !stderr.contains(EXPLANATION),
            "{line}: {code:?} {stderr}"
        );
    }
}
