//! Starts a program in an existing PID namespace: a session, a check or a nested container.
//!
//! Processes in that namespace can trace or stop the new one. A helper outside it therefore does the privileged setup,
//! drops privileges and descriptors, and only then forks. The child waits until it is in the container's cgroups, so
//! that the helper does not count towards their limits.

use std::convert::Infallible;
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::time::Instant;

use agent_sys::kernel::{Spawned, spawn_single_threaded};
use agent_sys::rlimit::Limit;
use nix::fcntl::OFlag;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sched::{CloneFlags, setns};
use nix::sys::prctl::{set_dumpable, set_pdeathsig};
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::{Pid, pipe2, read, setsid};

use super::namespaces;
use super::program::{
    FAILURE_LIMIT_BYTES, START_LIMIT, apply, close_all_but, enter_cgroups, enter_directory,
    execute, put_into_cgroups, report_and_exit, reset_signals, say, set_oom_score, take_rights,
};
use super::spec::Spec;
use super::streams::ChildStreams;

/// How often it is looked whether they have stopped it.
const LOOK_EVERY_MS: u8 = 100;

/// Starts a session, in the container whose first process is `container`. It reads and writes at `ends`.
pub(crate) fn start_session(
    spec: &Spec,
    container: &OwnedFd,
    ends: &ChildStreams,
) -> Result<Pid, String> {
    let enter = || {
        ends.take()?;
        namespaces::join(spec, container)
    };
    start(spec, &kept(container, ends), enter, || lead(spec, ends))
}

/// Starts a container that shares the process ids of another, whose first process is `other`.
pub(crate) fn start_sharing_pids(
    spec: &Spec,
    other: &OwnedFd,
    ends: &ChildStreams,
) -> Result<Pid, String> {
    let enter = || {
        // what it finds of its cgroups begins where it is
        enter_cgroups(spec)?;
        let processes = namespaces::processes_of(other)?;
        namespaces::enter(spec, ends, Some(&processes))?;
        // After this a process can have no threads, which the former may need.
        setns(other, CloneFlags::CLONE_NEWPID).map_err(say("cannot join the PID namespace"))?;
        ends.take()
    };
    start(spec, &kept(other, ends), enter, || lead(spec, ends))
}

/// Starts a check in a container. It reads and writes where this process does.
pub(crate) fn start_check(spec: &Spec, container: &OwnedFd) -> Result<Pid, String> {
    let enter = || namespaces::join(spec, container);
    start(spec, &[container.as_raw_fd()], enter, || end_with_parent(spec))
}

fn kept(container: &OwnedFd, ends: &ChildStreams) -> Vec<RawFd> {
    ends.descriptors().chain([container.as_raw_fd()]).collect()
}

/// Becomes the program as the first of a session.
fn lead(spec: &Spec, ends: &ChildStreams) -> Result<Infallible, String> {
    setsid().map_err(say("cannot create a session"))?;
    ends.take_terminal()?;
    end_with_parent(spec)
}

fn end_with_parent(spec: &Spec) -> Result<Infallible, String> {
    set_pdeathsig(Signal::SIGKILL).map_err(say("cannot set the program's parent-death signal"))?;
    execute(spec)
}

/// Has a hidden process `enter` with these files open, and the one that it forks `become_program`. Returns once that has
/// been exec'd.
fn start(
    spec: &Spec,
    kept: &[RawFd],
    enter: impl Fn() -> Result<(), String>,
    become_program: impl Fn() -> Result<Infallible, String>,
) -> Result<Pid, String> {
    // The hidden process is one of the user's, too, when it forks: a lower limit on them waits. To raise one takes rights.
    let most = getrlimit(Resource::RLIMIT_NPROC).map_err(say("cannot read rlimits"))?.1;
    let waits = |limit: &Limit| limit.resource == libc::RLIMIT_NPROC && limit.hard <= most;
    let (later, now) = spec.limits.iter().copied().partition(waits);
    let (hidden_spec, later): (Spec, Vec<Limit>) = (Spec { limits: now, ..spec.clone() }, later);
    let pipe = || pipe2(OFlag::O_CLOEXEC).map_err(say("cannot create a pipe"));
    let ((leave, go), (failures, writer)) = (pipe()?, pipe()?);
    let kept = [kept, &[leave.as_raw_fd(), writer.as_raw_fd()]].concat();
    let hidden = |process: Spawned| {
        set_oom_score(spec)?;
        reset_signals()?;
        close_all_but(&kept)?;
        enter()?;
        enter_directory(spec)?;
        take_rights(&hidden_spec)?;
        // nobody with the same rights may trace what still runs this program, and is held to no profile yet
        set_dumpable(false).map_err(say("cannot make the helper process non-dumpable"))?;
        if let Some(pid) = process.fork_sibling().map_err(say("cannot start a process"))? {
            return Ok(pid);
        }
        let Err::<Infallible, _>(failure) = match read(&leave, &mut [0]) {
            Ok(1) => {
                later.iter().try_for_each(|limit| apply(*limit)).and_then(|()| become_program())
            }
            _ => Err("the shim has exited".to_owned()),
        };
        report_and_exit(&writer, &failure);
    };
    let mut forked = Err("the helper process was killed before it started the program".to_owned());
    let helper = spawn_single_threaded(|process| forked = hidden(process));
    reap(helper.map_err(say("cannot start a process"))?)?;
    // this process shares its memory, and what is said of that
    let _ = set_dumpable(true);
    let pid = forked?;
    drop((leave, writer));
    let started = put_into_cgroups(spec, pid).and_then(|()| {
        File::from(go).write_all(&[0]).map_err(say("cannot start the program"))?;
        hear(&mut File::from(failures), pid)
    });
    if started.is_err() {
        let _ = kill(pid, Signal::SIGKILL);
        reap(pid)?;
    }
    started.map(|()| pid)
}

/// Waits until the program runs, or has said why it does not.
fn hear(failures: &mut File, program: Pid) -> Result<(), String> {
    let (started, mut failure) = (Instant::now(), Vec::new());
    loop {
        // Before the pipe is asked: one that runs and then stops has closed it by then.
        let is_held = is_stopped(program) || started.elapsed() > START_LIMIT;
        let mut ready = [PollFd::new(failures.as_fd(), PollFlags::POLLIN)];
        match poll(&mut ready, LOOK_EVERY_MS) {
            Ok(0) if is_held => return Err("the program was prevented from starting".to_owned()),
            Ok(0) | Err(nix::Error::EINTR) => continue,
            Ok(_) => {}
            Err(error) => return Err(say("cannot read the program's startup result")(error)),
        }
        let mut piece = [0; FAILURE_LIMIT_BYTES as usize];
        let count = failures.read(&mut piece).map_err(say("cannot read the startup result"))?;
        failure.extend_from_slice(piece.get(..count).unwrap_or_default());
        if count == 0 {
            let failure = String::from_utf8_lossy(&failure).into_owned();
            return if failure.is_empty() { Ok(()) } else { Err(failure) };
        }
    }
}

fn is_stopped(child: Pid) -> bool {
    let flags = WaitPidFlag::WSTOPPED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    matches!(waitid(Id::Pid(child), flags), Ok(WaitStatus::Stopped(..)))
}

fn reap(pid: Pid) -> Result<(), String> {
    waitpid(pid, None).map(drop).map_err(say("cannot reap a process"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_is_stopped_before_it_runs_is_given_up() {
        let mut other = std::process::Command::new("sleep").arg("1000").spawn().expect("started");
        let program = Pid::from_raw(other.id() as i32);
        let (failures, _writer) = pipe2(OFlag::O_CLOEXEC).expect("a pipe");
        kill(program, Signal::SIGSTOP).expect("stopped");
        let started = Instant::now();
        hear(&mut File::from(failures), program).expect_err("nothing was exec'd");
        assert!(started.elapsed() < START_LIMIT);
        other.kill().expect("killed");
        other.wait().expect("reaped");
    }
}
