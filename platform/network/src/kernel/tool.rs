//! Runs the host's network tools.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The amount of a tool's error output that is included in a message.
const ERROR_CHARS_MAX: usize = 400;

/// Finds a program, also where `PATH` lacks the administrator's directories.
pub fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let usual = ["/usr/sbin", "/sbin", "/usr/bin"].map(|it| Path::new(it).to_owned());
    std::env::split_paths(&path).chain(usual).map(|it| it.join(name)).find(|it| it.is_file())
}

/// Prepares to run a program. `package` is the one that installs it.
pub(super) fn command(name: &str, package: &str) -> io::Result<Command> {
    let missing =
        || io::Error::other(format!("cannot find `{name}`; install the package {package}"));
    find(name).map(Command::new).ok_or_else(missing)
}

/// Runs a program with this standard input, and returns its output.
pub(super) fn run(command: &mut Command, input: &str) -> io::Result<String> {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let stdin = child.stdin.take();
    let output = std::thread::scope(|scope| {
        // A program that exits early explains itself below.
        scope.spawn(|| stdin.map(|mut it| it.write_all(input.as_bytes())));
        child.wait_with_output()
    })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let cause = String::from_utf8_lossy(&output.stderr);
    let cause = cause.split_whitespace().collect::<Vec<_>>().join(" ");
    let cause: String = cause.chars().take(ERROR_CHARS_MAX).collect();
    Err(io::Error::other(format!("{} failed: {cause}", command.get_program().display())))
}
