//! The init process of a PID namespace: runs the program and reaps orphans. When it exits, the kernel kills the
//! remaining processes.

use std::fs::File;
use std::io::Write;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};

use nix::sched::{CloneFlags, unshare};
use nix::sys::eventfd::EventFd;
use nix::sys::prctl::{set_dumpable, set_pdeathsig};
use nix::sys::signal::Signal;
use nix::unistd::{Pid, chdir, setsid};
use rustix::process::WaitOptions;

use super::failure::context;
use super::invocation::Invocation;
use super::namespaces;
use super::process_tree::{reap, shell_status, wait_any};
use super::program::{become_program, close_all_but, enter_cgroups, report_and_exit, spawn};
use super::spec::Spec;
use super::streams::ChildStreams;

/// Moves a container's first process into its cgroups and namespaces, given the program's streams.
pub(crate) type Enter<'a> = &'a dyn Fn(&ChildStreams) -> Result<(), String>;

/// The [`Enter`] of a container for which nothing is prepared.
pub(super) fn enter_new(spec: &Spec, ends: &ChildStreams) -> Result<(), String> {
    enter_cgroups(spec)?;
    namespaces::enter(spec, ends, None)
}

/// Makes the next child of this process the init of a new PID namespace.
pub(crate) fn unshare_pid_namespace() -> nix::Result<()> {
    unshare(CloneFlags::CLONE_NEWPID)
}

/// Runs the program, writes its raw wait status to `status`, and exits. Errors before the program starts are written to
/// `failures`.
#[expect(clippy::exit, reason = "a forked child must not return into the shim's own work")]
pub(crate) fn run(
    spec: &Spec,
    ends: &ChildStreams,
    enter: Enter<'_>,
    failures: OwnedFd,
    status: OwnedFd,
) -> ! {
    let kept = [failures.as_raw_fd(), status.as_raw_fd()].into_iter();
    let kept: Vec<_> = kept.chain(ends.descriptors()).collect();
    let prepared = prepare(ends, enter).and_then(|()| drop_inherited_state(&kept, ends));
    match prepared.and_then(|()| spawn(|| become_program(spec, ends, &Invocation::of(spec)?))) {
        Err(failure) => report_and_exit(&failures, &failure),
        Ok(program) => {
            // From here on, only the program holds the pipe.
            drop(failures);
            if let Some(capabilities) = &spec.capabilities {
                // A process that can trace init could use its capabilities. Waiting needs none.
                let _ = capabilities.bound().and_then(|()| capabilities.take());
            }
            if let Some(exited) = wait(program) {
                // If there is no reader, the shim is dead and this process is about to be killed.
                let _ = File::from(status).write_all(&exited.to_le_bytes());
            }
            std::process::exit(0)
        }
    }
}

/// Sets up the init process: its session, cgroups, namespaces and parent-death signal.
fn prepare(ends: &ChildStreams, enter: Enter<'_>) -> Result<(), String> {
    setsid().map_err(context("cannot create a session"))?;
    enter(ends)?;
    set_pdeathsig(Signal::SIGKILL)
        .map_err(context("cannot set the container's parent-death signal"))
}

/// Drops the shim's descriptors and working directory, through which the container could reach host files
/// (`/proc/1/fd`).
#[expect(unsafe_code, reason = "closes the descriptors inherited from the shim")]
fn drop_inherited_state(kept: &[RawFd], ends: &ChildStreams) -> Result<(), String> {
    chdir("/").map_err(context("cannot enter the container's root"))?;
    // Images write their logs to `/proc/1/fd/1`.
    ends.take()?;
    // Keeps root without capabilities from opening the host's executable through `/proc/1/exe`.
    set_dumpable(false).map_err(context("cannot make the init process non-dumpable"))?;
    // SAFETY: `run` is a fork that never returns, and uses only `kept` and descriptors that it opens later.
    unsafe { close_all_but(kept) }
}

/// Reaps children until the program exits.
fn wait(program: Pid) -> Option<i32> {
    let mut exits = std::iter::from_fn(|| wait_any(WaitOptions::empty()).ok().flatten());
    exits.find_map(|(pid, status)| (pid == program).then_some(status))
}

/// Returns the program's exit status in the shell's convention, once no child is left. Signals `leftovers` if others
/// outlive the program.
pub(super) fn reap_until_empty(program: Pid, leftovers: &EventFd) -> Option<u8> {
    let status = wait(program);
    if !reap(None).is_empty_tree {
        // If this fails, they are killed at the timeout.
        let _ = leftovers.write(1);
        while wait_any(WaitOptions::empty()).is_ok() {}
    }
    status.map(shell_status)
}
