//! Starts a program in an existing PID namespace: a session or a nested container.
//!
//! Processes in that namespace can trace or stop the new one. A helper outside it therefore does the privileged setup,
//! drops privileges and descriptors, and only then forks. The child waits until it is in the container's cgroups, so
//! that the helper does not count towards their limits.

use std::convert::Infallible;
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::time::{Duration, Instant};

use agent_model::launch::Process;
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

use super::failure::context;
use super::namespaces;
use super::program::{
    FAILURE_LIMIT_BYTES, START_TIMEOUT, apply, close_all_but, drop_privileges_until, enter_cgroups,
    enter_directory, put_into_cgroups, report_and_exit, reset_signals, set_attributes,
};
use super::session;
use super::spec::Spec;
use super::streams::ChildStreams;

/// Interval of checks for whether the container's processes have stopped the new one.
const POLL_INTERVAL_MS: u8 = 100;

/// Starts a session with the streams `ends` in the container whose init process is `container`.
pub(crate) fn start_session(
    spec: &Spec,
    container: Process,
    ends: &ChildStreams,
) -> Result<Pid, String> {
    let enter = || {
        ends.take()?;
        namespaces::join(spec, container)
    };
    start(spec, &ends.descriptors().collect::<Vec<_>>(), enter, || {
        exec_as_session_leader(spec, ends)
    })
}

/// Starts a container in the PID namespace of another, whose init process is `other`.
pub(crate) fn start_sharing_pids(
    spec: &Spec,
    other: Process,
    ends: &ChildStreams,
) -> Result<Pid, String> {
    let enter = || {
        // First, because the cgroup namespace is rooted at the current cgroup.
        enter_cgroups(spec)?;
        let pids = namespaces::namespace_of(other, "pid")
            .map_err(context("cannot open the PID namespace"))?;
        let processes = namespaces::clone_proc_of(other)?;
        namespaces::enter(spec, ends, Some(&processes))?;
        // Last, because afterwards the process cannot create threads, which the steps above may need.
        setns(pids, CloneFlags::CLONE_NEWPID).map_err(context("cannot join the PID namespace"))?;
        ends.take()
    };
    start(spec, &ends.descriptors().collect::<Vec<_>>(), enter, || {
        exec_as_session_leader(spec, ends)
    })
}

/// Executes the program as a session leader.
fn exec_as_session_leader(spec: &Spec, ends: &ChildStreams) -> Result<Infallible, String> {
    setsid().map_err(context("cannot create a session"))?;
    ends.set_controlling_terminal()?;
    set_pdeathsig(Signal::SIGKILL)
        .map_err(context("cannot set the program's parent-death signal"))?;
    session::run(spec)
}

/// Runs `enter` in a helper process with only the `kept` descriptors open, and `become_program` in its fork. Returns
/// after the `exec`.
#[expect(unsafe_code, reason = "closes the descriptors inherited from the shim")]
fn start(
    spec: &Spec,
    kept: &[RawFd],
    enter: impl Fn() -> Result<(), String>,
    become_program: impl Fn() -> Result<Infallible, String>,
) -> Result<Pid, String> {
    let (helper_spec, later) = defer_process_limit(spec)?;
    let pipe = || pipe2(OFlag::O_CLOEXEC).map_err(context("cannot create a pipe"));
    let ((gate_reader, gate_writer), (failures, writer)) = (pipe()?, pipe()?);
    let kept = [kept, &[gate_reader.as_raw_fd(), writer.as_raw_fd()]].concat();
    let run_helper = |process: Spawned| {
        // SAFETY: the helper has its own descriptor table, drops no owner, and uses only the descriptors in `kept`.
        unsafe { prepare_helper(&helper_spec, &kept, &enter, Some(START_TIMEOUT)) }?;
        if let Some(pid) = process.fork_sibling().map_err(context("cannot start a process"))? {
            return Ok(pid);
        }
        let Err::<Infallible, _>(failure) = match read(&gate_reader, &mut [0]) {
            Ok(1) => {
                later.iter().try_for_each(|limit| apply(*limit)).and_then(|()| become_program())
            }
            _ => Err("the shim has exited".to_owned()),
        };
        report_and_exit(&writer, &failure);
    };
    let mut forked = Err("the helper process was killed before it started the program".to_owned());
    let helper = spawn_single_threaded(|process| forked = run_helper(process));
    reap(helper.map_err(context("cannot start a process"))?)?;
    // The helper shared this process's memory, and with it the dumpable flag.
    let _ = set_dumpable(true);
    let pid = forked?;
    drop((gate_reader, writer));
    let started = put_into_cgroups(spec, pid).and_then(|()| {
        File::from(gate_writer).write_all(&[0]).map_err(context("cannot start the program"))?;
        wait_for_exec(&mut File::from(failures), pid)
    });
    if started.is_err() {
        let _ = kill(pid, Signal::SIGKILL);
        reap(pid)?;
    }
    started.map(|()| pid)
}

/// Returns the spec for a helper, and the limits that its fork applies instead.
///
/// The helper counts towards the user's `RLIMIT_NPROC` when it forks, so lowering that limit is deferred. Raising it needs
/// privileges.
pub(super) fn defer_process_limit(spec: &Spec) -> Result<(Spec, Vec<Limit>), String> {
    let current_max = getrlimit(Resource::RLIMIT_NPROC).map_err(context("cannot read rlimits"))?.1;
    let is_deferred =
        |limit: &Limit| limit.resource == libc::RLIMIT_NPROC && limit.hard <= current_max;
    let (later, now): (Vec<_>, Vec<_>) = spec.limits.iter().copied().partition(is_deferred);
    Ok((Spec { limits: now, ..spec.clone() }, later))
}

/// Makes this process a helper: closes all descriptors but `kept`, runs `enter`, and drops privileges with this `timeout`.
///
/// # Safety
///
/// As for [`close_all_but`].
#[expect(unsafe_code, reason = "closes the descriptors inherited from the shim")]
pub(super) unsafe fn prepare_helper(
    spec: &Spec,
    kept: &[RawFd],
    enter: impl Fn() -> Result<(), String>,
    timeout: Option<Duration>,
) -> Result<(), String> {
    set_attributes(spec)?;
    reset_signals()?;
    // SAFETY: the caller has the same obligations.
    unsafe { close_all_but(kept) }?;
    enter()?;
    enter_directory(spec)?;
    drop_privileges_until(spec, timeout)?;
    // Processes with the same credentials must not trace the helper, which has no seccomp filter yet.
    set_dumpable(false).map_err(context("cannot make the helper process non-dumpable"))
}

/// Waits until the program has been executed or has reported a failure.
fn wait_for_exec(failures: &mut File, program: Pid) -> Result<(), String> {
    let (started, mut failure) = (Instant::now(), Vec::new());
    loop {
        // Checked before polling: a program that starts and then stops has closed the pipe by then.
        let is_stalled = is_stopped(program) || started.elapsed() > START_TIMEOUT;
        let mut ready = [PollFd::new(failures.as_fd(), PollFlags::POLLIN)];
        match poll(&mut ready, POLL_INTERVAL_MS) {
            Ok(0) if is_stalled => return Err("the program was prevented from starting".to_owned()),
            Ok(0) | Err(nix::Error::EINTR) => continue,
            Ok(_) => {}
            Err(error) => return Err(context("cannot read the program's startup result")(error)),
        }
        let mut chunk = [0; FAILURE_LIMIT_BYTES as usize];
        let count = failures.read(&mut chunk).map_err(context("cannot read the startup result"))?;
        failure.extend_from_slice(chunk.get(..count).unwrap_or_default());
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
    waitpid(pid, None).map(drop).map_err(context("cannot reap a process"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_stopped_before_exec_fails_the_launch() {
        let mut other = std::process::Command::new("sleep").arg("1000").spawn().expect("started");
        let program = Pid::from_raw(other.id() as i32);
        let (failures, _writer) = pipe2(OFlag::O_CLOEXEC).expect("a pipe");
        kill(program, Signal::SIGSTOP).expect("stopped");
        let started = Instant::now();
        wait_for_exec(&mut File::from(failures), program).expect_err("nothing was exec'd");
        assert!(started.elapsed() < START_TIMEOUT);
        other.kill().expect("killed");
        other.wait().expect("reaped");
    }
}
