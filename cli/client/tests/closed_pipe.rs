//! A command ends silently when the reader of its output has left.

use std::process::Command;

#[test]
fn a_closed_stdout_ends_a_command_as_sigpipe_would() {
    let home = tempfile::tempdir().expect("a directory");
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_mesolith-client"));
    command.args(["completions", "bash"]).env_clear().env("HOME", home.path()).stdout(writer);
    let output = command.output().expect("the client");
    assert_eq!((output.status.code(), &*String::from_utf8_lossy(&output.stderr)), (Some(141), ""));
}
