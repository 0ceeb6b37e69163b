//! The steps between fork and exec: session, descriptors, limits and user.

use std::convert::Infallible;
use std::ffi::{CStr, CString, OsStr};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use agent_model::launch::Process;
use agent_sys::impersonate::{Credentials, as_user_on_this_thread};
use agent_sys::mount_id::mount_of;
use agent_sys::resolve;
use agent_sys::rlimit::{self, Limit};
use agent_sys::root::Root;
use agent_sys::{kernel, kernel_files, passwd, process};
use nix::fcntl::{AT_FDCWD, OFlag, ResolveFlag};
use nix::sys::prctl::{set_no_new_privs, set_pdeathsig};
use nix::sys::signal::{SigEvent, SigSet, SigevNotify, SigmaskHow, Signal, sigprocmask};
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use nix::sys::wait::waitpid;
use nix::time::ClockId;
use nix::unistd::{Gid, Pid, Uid, execve, fchdir, pipe2, setgid, setgroups, setsid, setuid, write};

use super::failure::context;
use super::filesystem::FileSystem;
use super::init::Enter;
use super::invocation::{ExecFailure, Invocation, text};
use super::seccomp::Filter;
use super::spec::Spec;
use super::streams::ChildStreams;
use super::{init, join};
use crate::cgroups::leaf;

/// Timeout for the `exec`, which other processes of the same user can delay.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum length of a startup error from the child.
pub(crate) const FAILURE_LIMIT_BYTES: u64 = 4096;

/// A running container.
pub(crate) struct Started {
    /// Its init process.
    pub(crate) pid: Pid,
    /// The pipe on which a separate init process reports the program's exit status.
    pub(crate) status: Option<File>,
}

/// Starts the program of `spec` with the streams `ends`, and returns after its `exec`. `parent` is the parent container's
/// init process.
///
/// An error names the failed step, and leaves no process.
pub(crate) fn start(
    spec: &Spec,
    parent: Option<Process>,
    ends: ChildStreams,
) -> io::Result<Started> {
    let shares_pids = spec.ends_with.is_some_and(|parent| parent.shares_pids);
    let started = match parent {
        Some(parent) if spec.joined_parent.is_some() => join::start_session(spec, parent, &ends),
        Some(parent) if spec.has_own_pids && shares_pids => {
            join::start_sharing_pids(spec, parent, &ends)
        }
        _ => return start_own(spec, ends, &|ends: &ChildStreams| init::enter_new(spec, ends)),
    };
    started.map(|pid| Started { pid, status: None }).map_err(io::Error::other)
}

/// Like [`start`], for a container that shares no PID namespace with a parent.
pub(crate) fn start_own(spec: &Spec, ends: ChildStreams, enter: Enter<'_>) -> io::Result<Started> {
    if spec.has_own_pids && spec.docker.as_ref().is_none_or(|it| it.has_init) {
        return start_init(spec, ends, enter);
    }
    if spec.has_own_pids {
        init::unshare_pid_namespace()?;
    }
    let invocation = Invocation::of(spec).map_err(io::Error::other)?;
    let started = spawn(|| {
        enter(&ends)?;
        become_program(spec, &ends, &invocation)
    });
    started.map(|pid| Started { pid, status: None }).map_err(io::Error::other)
}

/// Starts a process in which `work` executes a program. On failure, the process is reaped.
pub(crate) fn spawn(work: impl Fn() -> Result<Infallible, String>) -> Result<Pid, String> {
    let (mut failure, started) = (None, Instant::now());
    let pid = kernel::spawn_single_threaded(|_| failure = work().err());
    let pid = pid.map_err(context("cannot start a process"))?;
    // A process killed by its startup timer reports nothing, and would look like a program that ran and was killed.
    if started.elapsed() >= START_TIMEOUT
        && process::stat(pid.as_raw()).is_some_and(|it| it.ends_as_fork)
    {
        let seconds = START_TIMEOUT.as_secs();
        failure.get_or_insert(format!("the program did not start within {seconds} s: the host is overloaded, or the process was \
         stopped"));
    }
    let Some(failure) = failure else { return Ok(pid) };
    waitpid(pid, None).map_err(context("cannot reap a process"))?;
    Err(failure)
}

/// Starts the init process of a container with a PID namespace.
fn start_init(spec: &Spec, ends: ChildStreams, enter: Enter<'_>) -> io::Result<Started> {
    let (reader, writer) = pipe2(OFlag::O_CLOEXEC)?;
    let (status, status_writer) = pipe2(OFlag::O_CLOEXEC)?;
    init::unshare_pid_namespace()?;
    let Some(pid) = kernel::fork_single_threaded()? else {
        init::run(spec, &ends, enter, writer, status_writer);
    };
    drop((writer, status_writer, ends));
    let mut failure = String::new();
    File::from(reader).take(FAILURE_LIMIT_BYTES).read_to_string(&mut failure)?;
    if failure.is_empty() {
        return Ok(Started { pid, status: Some(status.into()) });
    }
    waitpid(pid, None)?;
    Err(io::Error::other(failure))
}

#[expect(clippy::exit, reason = "a forked child must not return into the shim's own work")]
pub(crate) fn report_and_exit(writer: &OwnedFd, failure: &str) -> ! {
    // If this fails too, the parent sees a program that exited with 127.
    let _ = write(writer, failure.as_bytes());
    std::process::exit(127)
}

/// Moves this process into the container's cgroups and [sets its attributes](set_attributes).
pub(crate) fn enter_cgroups(spec: &Spec) -> Result<(), String> {
    put_into_cgroups(spec, Pid::from_raw(0))?;
    set_attributes(spec)
}

/// Moves a process into the container's cgroups; PID 0 is this one.
pub(crate) fn put_into_cgroups(spec: &Spec, pid: Pid) -> Result<(), String> {
    spec.cgroups.iter().try_for_each(|entry_file| {
        leaf::enter(entry_file, pid).map_err(|error| {
            format!("cannot join the cgroup through {}: {error}", entry_file.display())
        })
    })
}

/// Sets the OOM score, and the `AppArmor` profile for the next `exec`. Forks inherit both. It needs the host's `/proc`.
pub(crate) fn set_attributes(spec: &Spec) -> Result<(), String> {
    if let Some(profile) = spec.docker.as_ref().and_then(|it| it.apparmor_profile.as_ref()) {
        // If an operator has unloaded the profile, the container and its health checks must still run.
        let _ =
            kernel_files::write("/proc/thread-self/attr/apparmor/exec", &format!("exec {profile}"));
    }
    let Some(score) = spec.oom_score else { return Ok(()) };
    fs::write("/proc/self/oom_score_adj", score.to_string())
        .map_err(context("cannot set oom_score_adj"))
}

pub(super) fn become_program(
    spec: &Spec,
    ends: &ChildStreams,
    invocation: &Invocation<'_>,
) -> Result<Infallible, String> {
    setsid().map_err(context("cannot create a session"))?;
    reset_signals()?;
    ends.set_controlling_terminal()?;
    ends.take()?;
    enter_directory(spec)?;
    drop_privileges(spec)?;
    // After the user switch, which clears it. A killed shim must not leave its container running.
    set_pdeathsig(Signal::SIGKILL)
        .map_err(context("cannot set the program's parent-death signal"))?;
    if let Some(output) = &spec.output {
        // The shim reads the pipe only later, so the output must fit into it.
        let fitting = &output.as_bytes()[..output.len().min(libc::PIPE_BUF)];
        exit_now(write(rustix::stdio::stdout(), fitting).map_or(1, |_| 0));
    }
    execute(spec, invocation).map_err(|failure| failure.message)
}

pub(crate) fn enter_directory(spec: &Spec) -> Result<(), String> {
    let directory = spec.start();
    let is_image = spec.file_system.as_ref().is_some_and(FileSystem::is_image);
    // Other processes of the user could replace it with a symlink to a directory that only root can enter.
    let links = if is_image {
        ResolveFlag::RESOLVE_NO_MAGICLINKS
    } else {
        ResolveFlag::RESOLVE_NO_SYMLINKS
    };
    let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let find = || resolve::open(AT_FDCWD, directory, flags, links);
    let enter = || {
        let found = find()?;
        // An image's working directory is entered even if the user lacks permission. One in a volume must be
        // accessible.
        let root = is_image.then(|| Root::open(Path::new("/")).and_then(mount_of).ok()).flatten();
        let is_in_image = root.is_some() && mount_of(&found).ok() == root;
        if is_in_image || spec.is_sandbox(&found) {
            return Ok(fchdir(found)?);
        }
        as_user_on_this_thread(spec.user.as_ref(), || Ok(fchdir(find()?)?))
    };
    enter().map_err(context(&format!("cannot enter {}", directory.display())))
}

pub(crate) fn reset_signals() -> Result<(), String> {
    kernel::reset_signal_actions().map_err(context("cannot reset signals"))?;
    sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None)
        .map_err(context("cannot unblock signals"))
}

/// Closes all descriptors except the standard streams and `kept`.
///
/// # Safety
///
/// The process must be a fork that uses no other inherited descriptor, and that calls `exec` or exits without dropping
/// their owners.
#[expect(unsafe_code, reason = "closes descriptors that other values own")]
pub(crate) unsafe fn close_all_but(kept: &[RawFd]) -> Result<(), String> {
    let (mut kept, mut next) = (kept.to_vec(), libc::STDERR_FILENO + 1);
    kept.sort_unstable();
    for descriptor in kept.into_iter().chain([RawFd::MAX]) {
        // By range, because the container's `/proc` may not list this process.
        if descriptor > next {
            // SAFETY: the caller guarantees that these descriptors are neither used nor dropped.
            unsafe { kernel::close_all(next, descriptor - 1) }
                .map_err(context("cannot close file descriptors"))?;
        }
        next = next.max(descriptor.saturating_add(1));
    }
    Ok(())
}

/// Applies the rlimits, user, capabilities and `no_new_privs`.
pub(crate) fn drop_privileges(spec: &Spec) -> Result<(), String> {
    drop_privileges_until(spec, Some(START_TIMEOUT))
}

/// Drops privileges. With a `timeout`, a process that switches its user is killed unless it calls `exec` in time.
pub(super) fn drop_privileges_until(spec: &Spec, timeout: Option<Duration>) -> Result<(), String> {
    for limit in &spec.limits {
        apply(*limit)?;
    }
    if let Some(capabilities) = spec.capabilities.filter(|_| !spec.is_shim_confined) {
        capabilities.bound().map_err(context("cannot drop capabilities"))?;
    }
    for filter in own_filters(spec).filter(|_| filters_early(spec)) {
        filter.apply_privileged().map_err(context("cannot install the seccomp filter"))?;
    }
    if let Some(user) = &spec.user {
        // From here on, the user's other processes can stop this one, while the shim waits for it.
        timeout.map_or(Ok(()), set_exec_deadline).map_err(context("cannot set a timer"))?;
        switch_to(user).map_err(context("cannot switch to the task's user"))?;
    }
    if let Some(capabilities) = &spec.capabilities {
        let is_docker_root = spec.docker.is_some() && spec.is_root();
        let result =
            if is_docker_root { capabilities.take_uninheritable() } else { capabilities.take() };
        result.map_err(context("cannot set the container's capabilities"))?;
    }
    if spec.no_new_privileges {
        set_no_new_privs().map_err(context("cannot set no_new_privs"))?;
    }
    Ok(())
}

/// Gives this shim the bounding set and the shared seccomp filters of `spec`, so that its programs inherit them. Neither
/// keeps it from setting up containers, and neither can be undone.
pub(crate) fn confine_shim(spec: &mut Spec) -> Result<(), String> {
    if let Some(capabilities) = &spec.capabilities {
        capabilities.bound().map_err(context("cannot drop capabilities"))?;
    }
    for filter in spec.seccomp.iter().take(spec.shared_filters) {
        filter.apply_privileged().map_err(context("cannot install the seccomp filter"))?;
    }
    spec.is_shim_confined = true;
    Ok(())
}

/// Iterates over the seccomp filters that a program does not inherit from its shim.
fn own_filters(spec: &Spec) -> impl Iterator<Item = &Filter> {
    spec.seccomp.iter().skip(if spec.is_shim_confined { spec.shared_filters } else { 0 })
}

/// Returns whether seccomp filters are installed before privileges are dropped. Afterwards they imply `no_new_privs`.
fn filters_early(spec: &Spec) -> bool {
    spec.docker.is_some() && !spec.no_new_privileges
}

pub(crate) fn apply(limit: Limit) -> Result<(), String> {
    limit.apply().map_err(|error| {
        let Limit { soft, hard, .. } = limit;
        format!(
            "cannot set resource limit {} (soft {soft}, hard {hard}): {error}",
            rlimit::name(limit.resource)
        )
    })
}

/// Sets a timer that kills this process unless it calls `exec` first.
fn set_exec_deadline(limit: Duration) -> nix::Result<()> {
    let kill = SigevNotify::SigevSignal { signal: Signal::SIGKILL, si_value: 0 };
    let mut timer = Timer::new(ClockId::CLOCK_MONOTONIC, SigEvent::new(kill))?;
    timer.set(Expiration::OneShot(limit.into()), TimerSetTimeFlags::empty())?;
    std::mem::forget(timer);
    Ok(())
}

fn switch_to(user: &Credentials) -> nix::Result<()> {
    let groups: Vec<Gid> = user.groups.iter().copied().map(Gid::from_raw).collect();
    setgroups(&groups)?;
    setgid(Gid::from_raw(user.group))?;
    setuid(Uid::from_raw(user.user))
}

/// Installs the seccomp filters that [`drop_privileges`] has not.
pub(super) fn apply_late_filters(spec: &Spec) -> Result<(), String> {
    for filter in own_filters(spec).filter(|_| !filters_early(spec)) {
        filter.apply().map_err(context("cannot install the seccomp filter"))?;
    }
    Ok(())
}

/// Exits without the handlers of the shim, whose memory this process may share.
#[expect(unsafe_code, reason = "the standard library has no `_exit`")]
pub(super) fn exit_now(status: i32) -> ! {
    // SAFETY: it takes an integer, and does not return.
    unsafe { libc::_exit(status) }
}

/// The interpreter of scripts without a `#!` line.
const SHELL: &CStr = c"/bin/sh";

/// Installs the seccomp filters and executes the program.
pub(super) fn execute(spec: &Spec, invocation: &Invocation<'_>) -> Result<Infallible, ExecFailure> {
    let Invocation { name, candidates, arguments, environment } = invocation;
    let home = home(spec).map(|home| text(&["HOME=", &home])).transpose()?;
    let with_home = home.map(|home| [&environment[..], &[home]].concat());
    let environment = with_home.as_ref().unwrap_or(environment);
    apply_late_filters(spec)?;
    let (mut last, mut denied) = (None, None);
    let describe = |(file, error): (&Path, nix::Error)| {
        ExecFailure::of(&format!("cannot run '{}'", file.display()), error)
    };
    // Searches like execvp(3), which Mesos calls.
    for path in candidates {
        let Err(error) = execve(path, arguments, environment);
        let candidate = Path::new(OsStr::from_bytes(path.to_bytes()));
        last = Some((candidate, error));
        match error {
            nix::Error::EACCES if candidate.exists() => denied = last.map(describe),
            nix::Error::ENOENT if candidate.is_file() => {
                let cause = missing_interpreter(candidate);
                denied = Some(format!("cannot run '{}': {cause}", candidate.display()).into());
            }
            nix::Error::ENOENT | nix::Error::ENOTDIR | nix::Error::EACCES => {}
            nix::Error::ENOEXEC if is_text(candidate) => {
                let own = arguments.iter().skip(1).map(CString::as_c_str);
                let words: Vec<_> = [SHELL, path.as_c_str()].into_iter().chain(own).collect();
                let _ = execve(SHELL, &words, environment);
                return Err(describe((candidate, error)));
            }
            _ => return Err(describe((candidate, error))),
        }
    }
    let failure = denied.or_else(|| last.map(describe));
    Err(failure.unwrap_or_else(|| format!("cannot run '{name}': no such program in PATH").into()))
}

/// Returns whether a file could be a script. For a binary of another architecture, the shell's error would be
/// confusing.
fn is_text(file: &Path) -> bool {
    first_bytes(file, 64).is_ok_and(|start| !start.contains(&0))
}

/// Explains why an existing program fails with `ENOENT`.
fn missing_interpreter(file: &Path) -> String {
    let start = first_bytes(file, 256).unwrap_or_default();
    let Some(line) = start.strip_prefix(b"#!") else {
        return "its dynamic loader does not exist; it may be built for another C library"
            .to_owned();
    };
    let line = String::from_utf8_lossy(line);
    let name =
        line.trim_start_matches([' ', '\t']).split([' ', '\t', '\n']).next().unwrap_or_default();
    let hint = if name.ends_with('\r') { "; the script has CRLF line endings" } else { "" };
    format!("its interpreter '{}' does not exist{hint}", name.escape_debug())
}

fn first_bytes(file: &Path, count: u64) -> io::Result<Vec<u8>> {
    // The file may have been replaced by a FIFO.
    let file =
        File::options().read(true).custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY).open(file)?;
    let mut start = Vec::new();
    file.take(count).read_to_end(&mut start).map(|_| start)
}

/// Returns the default `HOME`, which programs in images expect, unless it is set. The process is already in the image,
/// as its user.
fn home(spec: &Spec) -> Option<String> {
    const HOME: &str = "HOME";
    let is_image = spec.file_system.as_ref().is_some_and(FileSystem::is_image);
    if !is_image || spec.environment.iter().any(|(name, _)| name == HOME) {
        return None;
    }
    let root = Root::open(Path::new("/")).ok()?;
    Some(passwd::home(Uid::current().as_raw(), &root))
}

/// Joins a new session keyring, so that a container cannot read the keys of the agent or of other containers. Returns
/// whether it succeeded: if the agent's own container forbids this, it forbids keyring access for tasks too.
pub(crate) fn join_new_keyring() -> bool {
    kernel::join_new_keyring().is_ok()
}
