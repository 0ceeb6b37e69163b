//! Starts a check or a hook in a container, from a helper that can start it again.
//!
//! The helper is prepared like [that of a session](super::join), and stays outside the container's PID namespace and
//! cgroups. It only reads, forks and writes, which every seccomp profile must already allow for a session.

use std::convert::Infallible;
use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

use agent_model::launch::Process;
use agent_sys::kernel::{self, Spawned};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::prctl::{set_child_subreaper, set_pdeathsig};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, waitid, waitpid};
use nix::unistd::Pid;

use super::failure::context;
use super::invocation::Invocation;
use super::program::{
    FAILURE_LIMIT_BYTES, apply, close_all_but, execute, exit_now, put_into_cgroups, spawn,
};
use super::spec::Spec;
use super::{init, join, namespaces};

/// The shell's exit status for a program that cannot be run.
pub(crate) const NOT_RUN: u8 = 127;

/// A helper that forks a child of this process on each request. It exits once this value is dropped.
pub(crate) struct Starter {
    pub(crate) pid: Pid,
    /// Readable once a reaper's program has exited and has left descendants.
    pub(crate) leftovers: EventFd,
    requests: PipeWriter,
    /// Has the PID of each child, or the helper's failure.
    replies: PipeReader,
    /// A child waits for one byte, which follows its move into the cgroups.
    gate: PipeWriter,
}

impl Starter {
    /// Forks the helper, whose children run the program of `spec` with this process's standard streams. If `has_reaper`,
    /// each child is the subreaper of the program instead, and exits with its status after its last descendant.
    #[expect(unsafe_code, reason = "closes the descriptors inherited from this process")]
    pub(crate) fn new(spec: &Spec, container: Process, has_reaper: bool) -> Result<Self, String> {
        let (helper_spec, later) = join::defer_process_limit(spec)?;
        let invocation = Invocation::of(spec)?;
        let pipe = || io::pipe().map_err(context("cannot create a pipe"));
        let ((mut request_reader, requests), (replies, mut reply_writer)) = (pipe()?, pipe()?);
        let (gate_reader, gate) = pipe()?;
        let leftovers = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)
            .map_err(context("cannot create an eventfd"))?;
        let kept =
            [request_reader.as_fd(), reply_writer.as_fd(), gate_reader.as_fd(), leftovers.as_fd()];
        let kept = kept.map(|it| it.as_raw_fd());
        let become_command = || -> Result<Infallible, String> {
            (&gate_reader).read_exact(&mut [0]).map_err(context("cannot wait for the cgroups"))?;
            later.iter().try_for_each(|limit| apply(*limit))?;
            run(spec, &invocation, has_reaper.then_some(&leftovers))
        };
        let serve = move |process: Spawned| {
            let enter = || namespaces::join(spec, container);
            // SAFETY: the helper is a fork that exits without returning to any owner, and uses only `kept`.
            let mut result = unsafe { join::prepare_helper(&helper_spec, &kept, enter, None) };
            while result.is_ok() && request_reader.read_exact(&mut [0]).is_ok() {
                result = match process.fork_sibling() {
                    Ok(Some(pid)) => reply_writer.write_all(pid.to_string().as_bytes()),
                    Ok(None) => {
                        drop((request_reader, reply_writer));
                        let Err(failure) = become_command();
                        print_failure(&failure);
                        exit_now(NOT_RUN.into());
                    }
                    Err(error) => Err(error),
                }
                .map_err(context("cannot start a process"));
            }
            if let Err(failure) = result {
                // If this fails too, the parent has exited.
                let _ = reply_writer.write_all(failure.as_bytes());
            }
        };
        let pid = kernel::fork_to_run(serve).map_err(context("cannot start a process"))?;
        Ok(Self { pid, leftovers, requests, replies, gate })
    }

    /// Starts a child in the cgroups of `spec`, unless `cancelled` becomes readable first. The previous child must have
    /// been reaped after it ran its program.
    ///
    /// With `is_only`, the helper exits before it runs, and so does not count towards `RLIMIT_NPROC`.
    pub(crate) fn start(
        &mut self,
        spec: &Spec,
        cancelled: BorrowedFd<'_>,
        is_only: bool,
    ) -> Result<Pid, String> {
        // The previous reaper may have exited before its notice was read.
        let _ = self.leftovers.read();
        // If the helper has exited, its reply has the cause.
        let _ = self.requests.write_all(&[0]);
        let [true, _] = wait_readable([self.replies.as_fd(), cancelled])? else {
            return Err("the program was prevented from starting".to_owned());
        };
        let mut reply = [0; FAILURE_LIMIT_BYTES as usize];
        let length = self.replies.read(&mut reply).map_err(context("cannot read the new PID"))?;
        if length == 0 {
            return Err("the helper process was killed before it started the program".to_owned());
        }
        let reply = String::from_utf8_lossy(&reply[..length]);
        let pid = reply.parse().map(Pid::from_raw).map_err(|_| reply.to_string())?;
        // A new child briefly has the helper's descriptors, in reach of a container that may trace it.
        waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT)
            .map_err(context("cannot find the new process"))?;
        if is_only {
            let ended = kill(self.pid, Signal::SIGKILL).and_then(|()| waitpid(self.pid, None));
            ended.map_err(context("cannot terminate the helper process"))?;
        }
        put_into_cgroups(spec, pid)?;
        self.gate.write_all(&[0]).map_err(context("cannot start the program"))?;
        Ok(pid)
    }
}

/// Executes the program, or becomes its reaper if there is an eventfd for `leftovers`.
#[expect(unsafe_code, reason = "closes the descriptors inherited from the helper")]
fn run(
    spec: &Spec,
    invocation: &Invocation<'_>,
    leftovers: Option<&EventFd>,
) -> Result<Infallible, String> {
    let follow_parent =
        || set_pdeathsig(Signal::SIGKILL).map_err(context("cannot set the parent-death signal"));
    let become_program = || -> Result<Infallible, String> {
        follow_parent()?;
        execute(spec, invocation).map_err(|failure| failure.message)
    };
    let Some(leftovers) = leftovers else { return become_program() };
    follow_parent()?;
    set_child_subreaper(true).map_err(context("cannot become a subreaper"))?;
    let program = spawn(become_program)?;
    // SAFETY: the process uses only `leftovers` from here on, and exits without dropping any owner.
    let _ = unsafe { close_all_but(&[leftovers.as_fd().as_raw_fd()]) };
    exit_now(init::reap_until_empty(program, leftovers).unwrap_or(NOT_RUN).into())
}

/// Adds a failure to the command's output.
pub(crate) fn print_failure(failure: &str) {
    // The exit status reports it too.
    let _ = nix::unistd::write(io::stderr(), format!("{failure}\n").as_bytes());
}

/// Waits until a descriptor is readable or closed, and returns for each whether it is.
pub(crate) fn wait_readable<const N: usize>(
    descriptors: [BorrowedFd<'_>; N],
) -> Result<[bool; N], String> {
    let mut polled = descriptors.map(|it| PollFd::new(it, PollFlags::POLLIN));
    loop {
        match poll(&mut polled, PollTimeout::NONE) {
            Ok(_) => return Ok(polled.map(|it| it.any().unwrap_or(true))),
            Err(nix::Error::EINTR) => {}
            Err(error) => return Err(context("cannot wait for the command")(error)),
        }
    }
}
