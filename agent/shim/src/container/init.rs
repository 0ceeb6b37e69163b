//! The init process of a PID namespace: runs the program and reaps orphans. When it exits, the kernel kills the
//! remaining processes.

use std::fs::File;
use std::io::Write;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl::{set_dumpable, set_pdeathsig};
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{Pid, chdir, setsid};

use super::namespaces;
use super::process_tree::raw_status;
use super::program::{become_program, close_all_but, enter_cgroups, report_and_exit, say, spawn};
use super::spec::Spec;
use super::streams::ChildStreams;

/// Has the next process that this one forks be the first of a namespace.
pub(crate) fn announce() -> nix::Result<()> {
    unshare(CloneFlags::CLONE_NEWPID)
}

/// Runs the program and ends after it, with its raw wait status written to `status`. What goes wrong before
/// the program runs is written to `failures`.
#[expect(clippy::exit, reason = "a forked child must not return into the shim's own work")]
pub(crate) fn run(spec: &Spec, ends: &ChildStreams, failures: OwnedFd, status: OwnedFd) -> ! {
    let kept = [failures.as_raw_fd(), status.as_raw_fd()].into_iter();
    let kept: Vec<_> = kept.chain(ends.descriptors()).collect();
    let prepared = prepare(spec, ends).and_then(|()| let_go_but(&kept, ends));
    match prepared.and_then(|()| spawn(|| become_program(spec, ends))) {
        Err(failure) => report_and_exit(&failures, &failure),
        Ok(program) => {
            // From now on the program alone says how it does.
            drop(failures);
            if let Some(capabilities) = &spec.capabilities {
                // Who may trace others could use ours. To wait takes none.
                let _ = capabilities.bound().and_then(|()| capabilities.take());
            }
            if let Some(ended) = wait(program) {
                // If nobody reads it the shim is dead, and so are we.
                let _ = File::from(status).write_all(&ended.to_le_bytes());
            }
            std::process::exit(0)
        }
    }
}

/// Makes this process ready to be the first: in its session and cgroups, with a `/proc` that shows what it
/// may see, and tied to its shim.
fn prepare(spec: &Spec, ends: &ChildStreams) -> Result<(), String> {
    enter_cgroups(spec)?;
    setsid().map_err(say("cannot create a session"))?;
    namespaces::enter(spec, ends, None)?;
    set_pdeathsig(Signal::SIGKILL).map_err(say("cannot set the container's parent-death signal"))
}

/// Lets go of what the shim had open, and of where it was: others in the container could go to the machine's files by way
/// of its first process (`/proc/1/fd`).
fn let_go_but(kept: &[RawFd], ends: &ChildStreams) -> Result<(), String> {
    chdir("/").map_err(say("cannot enter the container's root"))?;
    // Images write their logs to `/proc/1/fd/1`.
    ends.take()?;
    // Nor may root without capabilities take this program, which is the machine's, for a file of its own (`/proc/1/exe`).
    set_dumpable(false).map_err(say("cannot make the init process non-dumpable"))?;
    close_all_but(kept)
}

/// Reaps whoever ends, until the program does.
fn wait(program: Pid) -> Option<i32> {
    loop {
        match waitpid(None, None) {
            Ok(WaitStatus::Exited(pid, _) | WaitStatus::Signaled(pid, ..)) if pid != program => {}
            Ok(ended) => {
                if let Some(status) = raw_status(ended) {
                    return Some(status);
                }
            }
            Err(Errno::EINTR) => {}
            Err(_) => return None,
        }
    }
}
