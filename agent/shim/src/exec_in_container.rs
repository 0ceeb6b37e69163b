//! Runs a check command or a hook in a container's namespaces and cgroups, with the container's privileges.

use std::ffi::OsString;
use std::io;
use std::io::{Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::fchown;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_model::launch::Process;
use agent_sys::kernel;
use agent_sys::root::Root;
use agent_sys::{passwd, process};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::fstat;
use nix::unistd::{Pid, dup2_stdin};

use crate::cgroups::tree::Tree;
use crate::container::program::context;
use crate::container::program::join_new_keyring;
use crate::container::spec::{Spec, nest_cgroup};
use crate::container::{join, process_tree, streams};
use crate::runtime_directory::RuntimeDirectory;

/// The offset that shells add to a signal number in an exit status.
const SIGNALLED: i32 = 128;
/// The shell's exit status for a program that cannot be run.
const NOT_RUN: i32 = 127;
/// Poll interval for the command on kernels without pidfds.
const POLL_INTERVAL_MS: u8 = 10;
/// How long a reaper may take to collect the killed descendants of a check.
const REAPER_TIMEOUT: Duration = Duration::from_secs(5);
/// Prefix of the command's variables until it is executed.
const PREFIX: &str = "TASK_";
/// The helper's variable that marks a hook, whose background processes stay in a Docker container.
pub const IS_HOOK: &str = "IS_HOOK";
/// The helper's variable with the `USER[:GROUP]` of a hook.
pub const USER: &str = "HOOK_USER";
/// The helper's variable with the working directory of a hook.
pub const DIRECTORY: &str = "HOOK_DIRECTORY";

/// Renames a command variable for the helper process. The helper runs as root outside the container, so neither it nor
/// its loader may interpret variables such as `LD_PRELOAD`.
pub fn prefixed((name, value): (String, String)) -> (String, String) {
    (format!("{PREFIX}{name}"), value)
}

/// Runs a program, given with its complete argv, with the variables from [`prefixed`] and without input. Returns its
/// exit status in the shell's convention.
///
/// Its descendants are killed when it exits, or when standard input closes because the agent has timed out or died.
pub(crate) fn run(directory: &RuntimeDirectory, arguments: &[OsString]) -> io::Result<i32> {
    join_new_keyring();
    let mut spec = directory.read_spec()?;
    spec.find_sandbox();
    let missing = || io::Error::new(io::ErrorKind::NotFound, "the container is not running");
    let first = directory.started()?.ok_or_else(missing)?;

    let text = |text: &OsString| text.to_string_lossy().into_owned();
    let mut arguments = arguments.iter().map(text);
    let (program, arguments) = (arguments.next(), arguments.collect());
    let prefixed = std::env::vars_os().map(|(name, value)| (text(&name), text(&value)));
    let environment = prefixed
        .filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?.to_owned(), value)))
        .collect();
    let mut spec = Spec { program, arguments, environment, ..spec };
    if let Err(failure) = apply_hook_settings(&mut spec, first) {
        writeln!(io::stderr(), "{failure}")?;
        return Ok(NOT_RUN);
    }
    let agent = io::stdin().as_fd().try_clone_to_owned()?;
    let null = streams::open_null(&spec).map_err(io::Error::other)?;
    dup2_stdin(null)?;
    if let Some(user) = &spec.user
        && fstat(io::stdout())?.st_mode & libc::S_IFMT == libc::S_IFIFO
    {
        // Lets the user open the agent's pipe by name, as `/dev/stderr`.
        fchown(io::stdout(), Some(user.user), None)?;
    }
    set_child_subreaper(true)?;
    let spec = track_descendants(spec)?;
    let keeps_orphans = spec.adopts_orphans() && std::env::var_os(IS_HOOK).is_some();
    let status = if !keeps_orphans
        && spec.has_own_pids
        && spec.docker.as_ref().is_some_and(|it| !it.has_init)
    {
        run_below_reaper(&spec, first, &agent)
    } else {
        join::start_check(&spec, first).map(|child| wait(child, &agent))
    };
    if keeps_orphans && let (Ok(Ok(Some(_))), Some(tree)) = (&status, &spec.tree) {
        tree.release();
    }
    process_tree::kill_and_reap_all(spec.tree.as_ref());
    spec.tree.as_ref().map_or(Ok(()), Tree::remove)?;
    let status = match status {
        Ok(status) => status?,
        Err(failure) => {
            writeln!(io::stderr(), "{failure}")?;
            return Ok(NOT_RUN);
        }
    };
    let Some(status) = status else {
        // Orphaned descendants are still in this process group, as is this process.
        kill(Pid::from_raw(0), Signal::SIGKILL)?;
        return Ok(NOT_RUN);
    };
    Ok(match status & 0x7f {
        0 => status >> 8,
        signal => SIGNALLED + signal,
    })
}

/// Applies [`USER`] and [`DIRECTORY`]. Only a task that could have chosen them for its own program may set them.
fn apply_hook_settings(spec: &mut Spec, first: Process) -> Result<(), String> {
    let (name, directory) = (std::env::var(USER).ok(), std::env::var_os(DIRECTORY));
    if spec.docker.is_some() && directory.is_some() {
        spec.working_directory = directory.map(PathBuf::from);
    }
    let Some(name) = name else { return Ok(()) };
    let Some(docker) = spec.docker.as_ref().filter(|it| it.has_root_authority) else {
        return Err("a hook's user requires the task user root, or --docker-user=image".to_owned());
    };
    // An image need not have `/etc/passwd`.
    let name = if name == "root" { "0" } else { name.as_str() };
    let root = Root::open(Path::new(&format!("/proc/{}/root", first.pid)));
    let root = root.map_err(context("cannot open the container's root"))?;
    let user = passwd::add_groups(passwd::look_up(name, &root)?, &docker.added_groups, &root)?;
    if let Some(capabilities) = &mut spec.capabilities {
        capabilities.effective = if user.user == 0 { capabilities.bounding } else { 0 };
    }
    spec.user = Some(user);
    Ok(())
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
    // Without a pidfd, the command is polled.
    let exited = kernel::open_process(command.as_raw()).ok();
    let timeout = if exited.is_some() { PollTimeout::NONE } else { POLL_INTERVAL_MS.into() };
    loop {
        let descriptors = [agent].into_iter().chain(&exited);
        let is_ready = wait_readable(descriptors, timeout)?;
        let status = process_tree::reap(Some(command)).status;
        if is_ready || status.is_some() {
            return Ok(status);
        }
    }
}

/// Runs the command below a reaper inside the PID namespace. Killed processes would otherwise become zombie children of
/// the container's program.
fn run_below_reaper(
    spec: &Spec,
    first: Process,
    agent: &OwnedFd,
) -> Result<io::Result<Option<i32>>, String> {
    let (mut results, writer) = io::pipe().map_err(context("cannot create a pipe"))?;
    let reaper = join::start_reaped_check(spec, first, &writer.into())?;
    let mut status = [0; 4];
    let pipe = results.as_fd().try_clone_to_owned();
    let status = pipe.and_then(|pipe| {
        while !wait_readable([agent, &pipe], PollTimeout::NONE)? {}
        let has_exited =
            wait_readable([&pipe], PollTimeout::ZERO)? && results.read_exact(&mut status).is_ok();
        Ok(has_exited.then(|| i32::from_le_bytes(status)))
    });
    let started = Instant::now();
    while !process_tree::reap(None).is_empty_tree && started.elapsed() < REAPER_TIMEOUT {
        for pid in process::descendants(reaper.as_raw()) {
            // The process may have exited meanwhile.
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(status)
}

/// Returns whether one of the descriptors became readable or was closed within the timeout.
fn wait_readable<'a>(
    descriptors: impl IntoIterator<Item = &'a OwnedFd>,
    timeout: PollTimeout,
) -> io::Result<bool> {
    let mut polled: Vec<_> =
        descriptors.into_iter().map(|it| PollFd::new(it.as_fd(), PollFlags::POLLIN)).collect();
    match poll(&mut polled, timeout) {
        Err(nix::Error::EINTR) => Ok(false),
        count => Ok(count? > 0),
    }
}
