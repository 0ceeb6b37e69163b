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
use crate::container::program::forget_keys;
use crate::container::spec::{Spec, nest_cgroup};
use crate::container::{join, process_tree, streams};
use crate::runtime_directory::RuntimeDirectory;

/// What a shell says of a program that a signal ended, without the signal.
const SIGNALLED: i32 = 128;
/// What it says of one that it cannot run.
const NOT_RUN: i32 = 127;
/// Goes before the names of the command's variables until that runs.
const PREFIX: &str = "TASK_";

/// A variable of the command as this process is given it. That runs as root outside of the container: neither it nor what
/// loads it may take the variable for one of its own, such as `LD_PRELOAD`.
pub fn carried((name, value): (String, String)) -> (String, String) {
    (format!("{PREFIX}{name}"), value)
}

/// Runs a program, after which comes its whole argv, with the variables that were [`carried`] here, and without streams. Its
/// exit status, as a shell would tell it.
///
/// All that it has started ends with it, and with the standard input: the agent has given it up, or is dead.
pub(crate) fn run(directory: &RuntimeDirectory, arguments: &[OsString]) -> io::Result<i32> {
    forget_keys();
    let mut spec = directory.read_spec()?;
    spec.find_sandbox();
    let missing = || io::Error::new(io::ErrorKind::NotFound, "the container is not running");
    let first = directory.started()?.ok_or_else(missing)?;
    let container = first.open()?;
    let text = |text: &OsString| text.to_string_lossy().into_owned();
    let mut arguments = arguments.iter().map(text);
    let (program, arguments) = (arguments.next(), arguments.collect());
    let carried = std::env::vars_os().map(|(name, value)| (text(&name), text(&value)));
    let environment = carried
        .filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?.to_owned(), value)))
        .collect();
    let spec = Spec { program, arguments, environment, ..spec };
    let agent = io::stdin().as_fd().try_clone_to_owned()?;
    let null = streams::nothing(&spec).map_err(io::Error::other)?;
    dup2_stdin(&null).and_then(|()| dup2_stdout(&null)).and_then(|()| dup2_stderr(null))?;
    set_child_subreaper(true)?;
    let spec = count_apart(spec)?;
    let started = join::start_check(&spec, &container);
    let status = started.map(|child| wait(child, &agent));
    process_tree::end_all(spec.tree.as_ref());
    spec.tree.as_ref().map_or(Ok(()), Tree::remove)?;
    let Ok(status) = status else { return Ok(NOT_RUN) };
    let Some(status) = status? else {
        // what has left its parent is still in the group, and so is this process
        kill(Pid::from_raw(0), Signal::SIGKILL)?;
        return Ok(NOT_RUN);
    };
    Ok(match status & 0x7f {
        0 => status >> 8,
        signal => SIGNALLED + signal,
    })
}

/// What leaves its parent comes to this process, unless the container has process ids of its own: then it goes to the first of
/// those, and is known by a cgroup. No container can be called that.
fn count_apart(spec: Spec) -> io::Result<Spec> {
    if spec.has_own_pids {
        nest_cgroup(spec, &format!(".check-{}", std::process::id())).map_err(io::Error::other)
    } else {
        Ok(Spec { tree: None, ..spec })
    }
}

/// Waits for the end of the command, or of the agent's interest in it. How it ended, if it has.
fn wait(command: Pid, agent: &OwnedFd) -> io::Result<Option<i32>> {
    let ended = kernel::open_process(command.as_raw())?;
    let mut either = [&ended, agent].map(|it| PollFd::new(it.as_fd(), PollFlags::POLLIN));
    while poll(&mut either, PollTimeout::NONE) == Err(nix::Error::EINTR) {}
    Ok(process_tree::reap(Some(command)).status)
}
