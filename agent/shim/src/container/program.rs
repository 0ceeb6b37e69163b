//! The steps between fork and exec: session, descriptors, limits and user.

use std::convert::Infallible;
use std::ffi::{CStr, CString};
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_sys::impersonate::{Credentials, as_user_on_this_thread};
use agent_sys::rlimit::{self, Limit};
use agent_sys::root::{Root, mount_of};
use agent_sys::{kernel, passwd, process};
use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2};
use nix::sys::prctl::{set_no_new_privs, set_pdeathsig};
use nix::sys::signal::{SigEvent, SigSet, SigevNotify, SigmaskHow, Signal, sigprocmask};
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use nix::sys::wait::waitpid;
use nix::time::ClockId;
use nix::unistd::{Gid, Pid, Uid, execve, fchdir, pipe2, setgid, setgroups, setsid, setuid, write};

use super::filesystem::FileSystem;
use super::spec::Spec;
use super::streams::ChildStreams;
use super::{init, join, namespaces};
use crate::cgroups::leaf;

/// Where programs are looked for when the environment has no `PATH`.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// How long the program may take to be exec'd: others with its rights can hinder it before.
pub(crate) const START_LIMIT: Duration = Duration::from_secs(30);
/// Longest account of a failed start that is read back from the child.
pub(crate) const FAILURE_LIMIT_BYTES: u64 = 4096;

/// A container that runs.
pub(crate) struct Started {
    /// Its first process.
    pub(crate) pid: Pid,
    /// Tells how the program ended once the first process has, if that is another.
    pub(crate) status: Option<File>,
}

/// Starts the program of `spec`, and returns once it has been exec'd. It reads and writes at `ends`. `host` is
/// the first process of the container that it is to live in.
///
/// Errors say which step failed; then no process is left.
pub(crate) fn start(
    spec: &Spec,
    host: Option<&OwnedFd>,
    ends: ChildStreams,
) -> io::Result<Started> {
    let shares_pids = spec.ends_with.is_some_and(|above| above.shares_pids);
    let started = match host {
        Some(host) if spec.host.is_some() => join::start_session(spec, host, &ends),
        Some(host) if spec.has_own_pids && shares_pids => {
            join::start_sharing_pids(spec, host, &ends)
        }
        _ if spec.has_own_pids && spec.docker.as_ref().is_none_or(|it| it.has_init) => {
            return start_first(spec, ends);
        }
        _ => {
            if spec.has_own_pids {
                init::announce()?;
            }
            spawn(|| {
                enter_cgroups(spec)?;
                namespaces::enter(spec, &ends, None)?;
                become_program(spec, &ends)
            })
        }
    };
    started.map(|pid| Started { pid, status: None }).map_err(io::Error::other)
}

/// Starts a process that `work` makes another program. If that fails, which is told, no process is left.
pub(crate) fn spawn(work: impl Fn() -> Result<Infallible, String>) -> Result<Pid, String> {
    let (mut failure, began) = (None, Instant::now());
    let pid = kernel::spawn_single_threaded(|_| failure = work().err());
    let pid = pid.map_err(say("cannot start a process"))?;
    // Its timer leaves it no last word, and it would pass for a program that ran and was killed.
    if began.elapsed() >= START_LIMIT
        && process::stat(pid.as_raw()).is_some_and(|it| it.ends_as_fork)
    {
        let seconds = START_LIMIT.as_secs();
        failure.get_or_insert(format!("the program did not start within {seconds} s: the host is overloaded, or the process was \
         stopped"));
    }
    let Some(failure) = failure else { return Ok(pid) };
    waitpid(pid, None).map_err(say("cannot reap a process"))?;
    Err(failure)
}

/// Starts the first process of a container that has process ids of its own.
fn start_first(spec: &Spec, ends: ChildStreams) -> io::Result<Started> {
    let (reader, writer) = pipe2(OFlag::O_CLOEXEC)?;
    let (status, told) = pipe2(OFlag::O_CLOEXEC)?;
    init::announce()?;
    let Some(pid) = kernel::fork_single_threaded()? else {
        init::run(spec, &ends, writer, told);
    };
    drop((writer, told, ends));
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
    // If even this fails, the parent sees a program that was started and ended with 127.
    let _ = write(writer, failure.as_bytes());
    std::process::exit(127)
}

/// Puts this process, and all that it will fork, where it is held to its limits.
pub(crate) fn enter_cgroups(spec: &Spec) -> Result<(), String> {
    put_into_cgroups(spec, Pid::from_raw(0))?;
    set_oom_score(spec)
}

/// The same for another process; 0 is this one.
pub(crate) fn put_into_cgroups(spec: &Spec, pid: Pid) -> Result<(), String> {
    spec.cgroups.iter().try_for_each(|entrance| {
        leaf::enter(entrance, pid).map_err(|error| {
            format!("cannot join the cgroup through {}: {error}", entrance.display())
        })
    })
}

pub(crate) fn set_oom_score(spec: &Spec) -> Result<(), String> {
    let Some(score) = spec.oom_score else { return Ok(()) };
    fs::write("/proc/self/oom_score_adj", score.to_string())
        .map_err(say("cannot set oom_score_adj"))
}

pub(crate) fn become_program(spec: &Spec, ends: &ChildStreams) -> Result<Infallible, String> {
    setsid().map_err(say("cannot create a session"))?;
    reset_signals()?;
    ends.take_terminal()?;
    ends.take()?;
    enter_directory(spec)?;
    take_rights(spec)?;
    // After the switch, which clears it: a shim that is killed must not leave its container behind.
    set_pdeathsig(Signal::SIGKILL).map_err(say("cannot set the program's parent-death signal"))?;
    execute(spec)
}

pub(crate) fn enter_directory(spec: &Spec) -> Result<(), String> {
    let directory = spec.start();
    let is_image = spec.file_system.as_ref().is_some_and(FileSystem::is_image);
    // Others of its user could put a link in its place, which would lead root to where they cannot go.
    let links = if is_image {
        ResolveFlag::RESOLVE_NO_MAGICLINKS
    } else {
        ResolveFlag::RESOLVE_NO_SYMLINKS
    };
    let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let find = || openat2(AT_FDCWD, directory, OpenHow::new().flags(flags).resolve(links));
    let enter = || {
        let found = find()?;
        // Of its image a user gets what it names, also if that is closed to him. What volumes have there he has to reach.
        let is_images = is_image && mount_of(&found)? == mount_of(Root::open(Path::new("/"))?)?;
        if is_images || spec.is_sandbox(&found) {
            return Ok(fchdir(found)?);
        }
        as_user_on_this_thread(spec.user.as_ref(), || Ok(fchdir(find()?)?))
    };
    enter().map_err(say(&format!("cannot enter {}", directory.display())))
}

pub(crate) fn reset_signals() -> Result<(), String> {
    kernel::reset_signal_actions().map_err(say("cannot reset signals"))?;
    sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None)
        .map_err(say("cannot unblock signals"))
}

/// Closes what this process has open beside its standard streams.
pub(crate) fn close_all_but(kept: &[RawFd]) -> Result<(), String> {
    let (mut kept, mut next) = (kept.to_vec(), libc::STDERR_FILENO + 1);
    kept.sort_unstable();
    for descriptor in kept.into_iter().chain([RawFd::MAX]) {
        // The container may have another `/proc`, which does not say what is open.
        if descriptor > next {
            kernel::close_all(next, descriptor - 1)
                .map_err(say("cannot close file descriptors"))?;
        }
        next = next.max(descriptor.saturating_add(1));
    }
    Ok(())
}

/// Becomes the container's user, with what that may do here and no more.
pub(crate) fn take_rights(spec: &Spec) -> Result<(), String> {
    for limit in &spec.limits {
        apply(*limit)?;
    }
    if let Some(capabilities) = &spec.capabilities {
        capabilities.bound().map_err(say("cannot drop capabilities"))?;
    }
    for filter in spec.seccomp.iter().filter(|_| filters_early(spec)) {
        filter.apply_privileged().map_err(say("cannot install the seccomp filter"))?;
    }
    if let Some(user) = &spec.user {
        // From here on others of that user can stop this process, for which its shim waits.
        die_unless_it_becomes_another(START_LIMIT).map_err(say("cannot set a timer"))?;
        switch_to(user).map_err(say("cannot switch to the task's user"))?;
    }
    if let Some(capabilities) = &spec.capabilities {
        let is_docker_root = spec.docker.is_some() && spec.is_root();
        let taken =
            if is_docker_root { capabilities.take_uninheritable() } else { capabilities.take() };
        taken.map_err(say("cannot set the container's capabilities"))?;
    }
    if spec.no_new_privileges {
        set_no_new_privs().map_err(say("cannot set no_new_privs"))?;
    }
    Ok(())
}

/// Returns whether seccomp filters are installed before privileges are dropped. Afterwards they imply `no_new_privs`.
fn filters_early(spec: &Spec) -> bool {
    spec.docker.is_some() && !spec.no_new_privileges
}

pub(crate) fn say<E: Display>(what: &str) -> impl FnOnce(E) -> String {
    move |error| format!("{what}: {error}")
}

pub(crate) fn apply(limit: Limit) -> Result<(), String> {
    kernel::set_resource_limit(limit.resource, limit.soft, limit.hard).map_err(|error| {
        let Limit { soft, hard, .. } = limit;
        format!(
            "cannot set resource limit {} (soft {soft}, hard {hard}): {error}",
            rlimit::name(limit.resource)
        )
    })
}

/// Has the kernel kill this process after so long, unless it runs another program by then.
fn die_unless_it_becomes_another(limit: Duration) -> nix::Result<()> {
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

/// What runs a script that does not say what is to run it.
const SHELL: &CStr = c"/bin/sh";

/// Runs the program, which can make no other system calls than it may from here on.
pub(crate) fn execute(spec: &Spec) -> Result<Infallible, String> {
    let home = home(spec);
    for filter in spec.seccomp.iter().filter(|_| !filters_early(spec)) {
        filter.apply().map_err(say("cannot install the seccomp filter"))?;
    }
    let name = spec.program.as_ref().or(spec.arguments.first()).ok_or("no program to run")?;
    let text = |text: &str| {
        CString::new(text).map_err(|_| format!("'{}' contains a NUL byte", text.escape_default()))
    };
    let arguments: Vec<CString> =
        spec.arguments.iter().map(|argument| text(argument)).collect::<Result<_, _>>()?;
    let environment: Vec<CString> = spec
        .environment
        .iter()
        .chain(&home)
        .map(|(name, value)| text(&format!("{name}={value}")))
        .collect::<Result<_, _>>()?;
    let (mut last, mut closed) = (format!("cannot run '{name}': no such program in PATH"), None);
    // as execvp(3), which Mesos calls
    for candidate in candidates(name, &spec.environment) {
        let path = text(&candidate.to_string_lossy())?;
        let Err(error) = execve(&path, &arguments, &environment);
        last = format!("cannot run '{}': {}", candidate.display(), error.desc());
        match error {
            nix::Error::EACCES if candidate.exists() => closed = Some(last.clone()),
            nix::Error::ENOENT | nix::Error::ENOTDIR | nix::Error::EACCES => {}
            nix::Error::ENOEXEC if is_text(&candidate) => {
                let own = arguments.iter().skip(1).map(CString::as_c_str);
                let words: Vec<_> = [SHELL, &path].into_iter().chain(own).collect();
                let _ = execve(SHELL, &words, &environment);
                return Err(last);
            }
            _ => return Err(last),
        }
    }
    Err(closed.unwrap_or(last))
}

/// Whether a shell could make sense of a file. Of a program for another processor it would only say something confusing.
fn is_text(file: &Path) -> bool {
    // By now something may be in its place that would be waited for.
    let file =
        File::options().read(true).custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY).open(file);
    let mut start = Vec::new();
    file.and_then(|file| file.take(64).read_to_end(&mut start)).is_ok() && !start.contains(&0)
}

/// The variable that programs in images count on, unless somebody has set it. This process has the image's files by now, and
/// its user's rights.
fn home(spec: &Spec) -> Option<(String, String)> {
    const HOME: &str = "HOME";
    let is_image = spec.file_system.as_ref().is_some_and(FileSystem::is_image);
    if !is_image || spec.environment.iter().any(|(name, _)| name == HOME) {
        return None;
    }
    let root = Root::open(Path::new("/")).ok()?;
    Some((HOME.to_owned(), passwd::home(Uid::current().as_raw(), &root)))
}

/// The files that a program's name may mean, as a shell looks for them.
fn candidates(name: &str, environment: &[(String, String)]) -> Vec<PathBuf> {
    if name.contains('/') {
        return vec![PathBuf::from(name)];
    }
    let path = environment.iter().rev().find(|(key, _)| key == "PATH");
    let path = path.map_or(DEFAULT_PATH, |(_, value)| value.as_str());
    path.split(':').map(|directory| Path::new(directory).join(name)).collect()
}

/// No container finds the agent's keys, or another's.
pub(crate) fn forget_keys() {
    // Where the agent may not do that, in a container of its own, no task may either.
    let _ = kernel::forget_keys();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str, path: Option<&str>, expected: &[&str]) {
        let environment: Vec<_> =
            path.map(|path| ("PATH".to_owned(), path.to_owned())).into_iter().collect();
        let expected: Vec<PathBuf> = expected.iter().map(PathBuf::from).collect();
        assert_eq!(candidates(name, &environment), expected);
    }

    #[test]
    fn programs_are_found_as_a_shell_finds_them() {
        check("/bin/true", Some("/a:/b"), &["/bin/true"]);
        check("./run", Some("/a:/b"), &["./run"]);
        check("run", Some("/a:/b"), &["/a/run", "/b/run"]);
        let default: Vec<String> =
            DEFAULT_PATH.split(':').map(|directory| format!("{directory}/run")).collect();
        check("run", None, &default.iter().map(String::as_str).collect::<Vec<_>>());
    }
}
