//! Runs a check command in a container's namespaces and cgroups, with the container's privileges.

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, OwnedFd};

use agent_sys::kernel;
use agent_sys::process::ProcessExt;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, dup2_stderr, dup2_stdin, dup2_stdout};

use crate::cgroups::tree::Tree;
use crate::container::program::join_new_keyring;
use crate::container::spec::{Spec, nest_cgroup};
use crate::container::{join, process_tree, streams};
use crate::runtime_directory::RuntimeDirectory;

/// The offset that shells add to a signal number in an exit status.
const SIGNALLED: i32 = 128;
/// The shell's exit status for a program that cannot be run.
const NOT_RUN: i32 = 127;
/// Prefix of the command's variables until it is executed.
const PREFIX: &str = "TASK_";

/// Renames a command variable for the helper process. The helper runs as root outside the container, so neither it nor
/// its loader may interpret variables such as `LD_PRELOAD`.
pub fn prefixed((name, value): (String, String)) -> (String, String) {
    (format!("{PREFIX}{name}"), value)
}

/// Runs a program, given with its complete argv, with the variables from [`prefixed`] and without streams. Returns its
/// exit status in the shell's convention.
///
/// Its descendants are killed when it exits, or when standard input closes because the agent has timed out or died.
pub(crate) fn run(directory: &RuntimeDirectory, arguments: &[OsString]) -> io::Result<i32> {
    join_new_keyring();
    let mut spec = directory.read_spec()?;
    spec.find_sandbox();
    let missing = || io::Error::new(io::ErrorKind::NotFound, "the container is not running");
    let first = directory.started()?.ok_or_else(missing)?;
    let container = first.open()?;
    let text = |text: &OsString| text.to_string_lossy().into_owned();
    let mut arguments = arguments.iter().map(text);
    let (program, arguments) = (arguments.next(), arguments.collect());
    let prefixed = std::env::vars_os().map(|(name, value)| (text(&name), text(&value)));
    let environment = prefixed
        .filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?.to_owned(), value)))
        .collect();
    let spec = Spec { program, arguments, environment, ..spec };
    let agent = io::stdin().as_fd().try_clone_to_owned()?;
    let null = streams::open_null(&spec).map_err(io::Error::other)?;
    dup2_stdin(&null).and_then(|()| dup2_stdout(&null)).and_then(|()| dup2_stderr(null))?;
    set_child_subreaper(true)?;
    let spec = track_descendants(spec)?;
    let started = join::start_check(&spec, &container);
    let status = started.map(|child| wait(child, &agent));
    process_tree::kill_and_reap_all(spec.tree.as_ref());
    spec.tree.as_ref().map_or(Ok(()), Tree::remove)?;
    let Ok(status) = status else { return Ok(NOT_RUN) };
    let Some(status) = status? else {
        // Orphaned descendants are still in this process group, as is this process.
        kill(Pid::from_raw(0), Signal::SIGKILL)?;
        return Ok(NOT_RUN);
    };
    Ok(match status & 0x7f {
        0 => status >> 8,
        signal => SIGNALLED + signal,
    })
}

/// Tracks the command's descendants. Orphans are reparented to this process, except in a PID namespace, where they go
/// to its init and only a cgroup identifies them. The cgroup's name is not a valid container id.
fn track_descendants(spec: Spec) -> io::Result<Spec> {
    if spec.has_own_pids {
        nest_cgroup(spec, &format!(".check-{}", std::process::id())).map_err(io::Error::other)
    } else {
        Ok(Spec { tree: None, ..spec })
    }
}

/// Waits until the command exits or the agent closes its pipe. Returns the status in the first case.
fn wait(command: Pid, agent: &OwnedFd) -> io::Result<Option<i32>> {
    let exited = kernel::open_process(command.as_raw())?;
    let mut either = [&exited, agent].map(|it| PollFd::new(it.as_fd(), PollFlags::POLLIN));
    while poll(&mut either, PollTimeout::NONE) == Err(nix::Error::EINTR) {}
    Ok(process_tree::reap(Some(command)).status)
}
