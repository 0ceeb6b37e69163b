//! The shim's entry point.
//!
//! The [fork server](crate::fork_server) starts a shim with a container's runtime directory. The shim claims the
//! container, starts it in a new session, notifies the agent on its [channel] and then reads commands from the
//! directory's FIFO. It is single-threaded so that it can fork, and has no async runtime so that it stays small.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

use agent_model::exit::Exit;
use agent_model::launch::Process;
use agent_sys::process::{ProcessExt, stat};
use nix::sys::prctl::{set_child_subreaper, set_name};
use nix::sys::signal::SigSet;
use nix::unistd::{Gid, geteuid, getgroups, setgroups, setsid};

use crate::channel::{self, Report};
use crate::container::process_tree;
use crate::container::program::join_new_keyring;
use crate::fork_server::{self, Role};
use crate::inherited::{self, Inherited};
use crate::runtime_directory::RuntimeDirectory;
use crate::slot::FrameworkSlot;
use crate::supervisor::Supervisor;
use crate::{exec_in_container, memory_directory};

/// How many containers one shim runs. Each leaks a little memory that its first process allocated before `exec`.
const CONTAINERS_MAX: u32 = 32;
/// Outside a slot, a shim is not reused after this much CPU time, in ticks of 10 ms. Reuse only matters for shorter containers.
const CPU_TICKS_MAX: u64 = 5;

/// Exit status of a shim whose container was already claimed.
const ALREADY_CLAIMED: i32 = 3;
/// Exit status of a shim that failed. The cause is in the `exit` file, if that could be written.
const SHIM_FAILED: i32 = 4;
/// Delay between attempts to persist the exit status on a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs the fork server, whose children run the containers. Returns the process's exit status, which is a failure
/// if there are `arguments`.
pub fn shim_main(arguments: &[OsString]) -> i32 {
    // It was executed through `/proc/self/fd`, and would be named after the descriptor.
    let _ = set_name(c"mesolith");
    if !arguments.is_empty() {
        return SHIM_FAILED;
    }
    match fork_server::serve() {
        Ok(Some(Role::Shim(directory))) => shim(directory),
        Ok(Some(Role::Runner)) => exec_in_container::serve().map_or(SHIM_FAILED, |()| 0),
        Ok(None) => 0,
        Err(_) => SHIM_FAILED,
    }
}

/// How one container's run ended for its shim.
enum Finished {
    /// The shim exits with this status.
    Exit(i32),
    /// The shim can run another container. The file with the exit record is not synced yet.
    Reusable(File),
}

/// Runs a container, and further ones for as long as the agent assigns them.
fn shim(mut directory: RuntimeDirectory) -> i32 {
    let (own_process, groups) = (Process::find(std::process::id() as i32), getgroups());
    let has_keyring = join_new_keyring();
    let attributes = || (Inherited::read(), inherited::cgroups());
    let (original, mut ticks) = (attributes(), None);
    let mut slot = None;
    for remaining in (0..CONTAINERS_MAX).rev() {
        let record = match run(&directory, (own_process, ticks), &mut slot, remaining > 0) {
            Ok(Finished::Exit(status)) => return status,
            Ok(Finished::Reusable(record)) => record,
            Err(error) => return fail(&directory, &error),
        };
        let reset = groups.as_ref().ok().and_then(|groups| reset(groups).ok());
        let next = reset.filter(|()| !has_keyring || join_new_keyring()).and_then(|()| {
            channel::report(&if slot.is_some() { Report::IdleInSlot } else { Report::Idle });
            channel::next_container()
        });
        // The agent forks a new shim for a container that stays unclaimed.
        let Some(next) = next.filter(|_| attributes() == original) else {
            // The agent may have died before it checkpointed the exit status.
            return record.sync_all().map_or(SHIM_FAILED, |()| 0);
        };
        directory = next;
        ticks = stat(std::process::id() as i32).map(|it| (it.user_ticks, it.system_ticks));
    }
    0
}

/// Undoes what a container's start has changed in this process.
fn reset(groups: &[Gid]) -> io::Result<()> {
    std::env::set_current_dir("/")?;
    if geteuid().is_root() {
        setgroups(groups)?;
    }
    // A pending SIGTERM must terminate this shim, not its next container.
    Ok(SigSet::empty().thread_set_mask()?)
}

/// Kills the container after a failure of the shim itself, and returns the shim's exit status.
fn fail(directory: &RuntimeDirectory, error: &io::Error) -> i32 {
    let group = directory.read_spec().ok().and_then(|spec| spec.tree);
    process_tree::kill_and_reap_all(group.as_ref());
    let failure = format!("the container's shim failed: {error}");
    // A second failure cannot be reported; the agent then finds a claim without an exit.
    let _ = directory.record_exit(&Exit { failure: Some(failure.clone()), ..Exit::default() });
    // On a full disk, this is the only report.
    channel::report(&Report::Failed(failure));
    SHIM_FAILED
}

fn run(
    directory: &RuntimeDirectory,
    (own_process, earlier_ticks): (Option<Process>, Option<(u64, u64)>),
    slot: &mut Option<FrameworkSlot>,
    may_continue: bool,
) -> io::Result<Finished> {
    // A new session shields the shim from the terminal's Ctrl-C, and from signals that a container makes another shim's
    // process send to its group. It fails only for a process group leader, which is already separate.
    let _ = setsid();
    set_child_subreaper(true)?;
    // Through the working directory, later agents detect whether the runtime directory still exists.
    std::env::set_current_dir(&directory.0)?;
    let spec = directory.read_spec()?;
    match slot {
        // The agent forks a new shim for a container that stays unclaimed.
        Some(slot) if !slot.admits(&spec) => return Ok(Finished::Exit(0)),
        None if spec.has_framework_slot() => *slot = Some(FrameworkSlot::new(&spec)),
        _ => {}
    }
    // Opened before the claim, because the agent may send commands as soon as it sees that.
    let control = OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(directory.control())?;
    let own_process =
        own_process.ok_or_else(|| io::Error::other("cannot find this process in /proc"))?;
    if !directory.claim_to_run(own_process, earlier_ticks)? {
        return Ok(Finished::Exit(ALREADY_CLAIMED));
    }
    let may_continue = may_continue && spec.may_keep_shim();
    let mut running = match Supervisor::new(spec, control)?.start(directory, slot.as_mut()) {
        Ok(running) => running,
        Err(failure) => {
            directory
                .record_exit(&Exit { failure: Some(failure.to_string()), ..Exit::default() })?;
            channel::report(&Report::Updated);
            return Ok(Finished::Exit(0));
        }
    };
    directory.record_started(&running.process())?;
    channel::report(&Report::Updated);
    let mut exit = running.supervise()?;
    if let Some(slot) = slot {
        exit.leaves_slot = exit.status == Some(0)
            && exit.killed.is_none()
            && process_tree::reap(None).is_empty_tree
            && slot.succeeded(running.spec());
        exit.slot_failure = slot.take_failure();
    }
    // A slot has its own limit for each task, and would lose its template with the shim.
    let is_worth_reuse =
        may_continue && if slot.is_some() { exit.leaves_slot } else { is_nearly_new(own_process) };
    // The agent may be stopped. If this fails, it repeats the removal with the runtime directory.
    let _ = memory_directory::remove(&directory.0);
    let is_single = exit.position.is_none_or(|it| it == 0);
    // Only this process knows the status, so it waits for disk space.
    if is_worth_reuse && is_single && exit.killed.is_none() {
        let record = retry_while_disk_is_full(DISK_FULL_RETRY_DELAY, || directory.add_exit(&exit));
        // The agent reuses only a directory with nothing but its own files.
        let _ = std::fs::remove_file(directory.streams());
        running.finish();
        return record.map(Finished::Reusable);
    }
    retry_while_disk_is_full(DISK_FULL_RETRY_DELAY, || directory.record_exit(&exit))?;
    running.finish();
    Ok(Finished::Exit(0))
}

/// Returns whether this shim has no children left, and has used little CPU time.
fn is_nearly_new(shim: Process) -> bool {
    process_tree::reap(None).is_empty_tree
        && stat(shim.pid).is_some_and(|it| it.user_ticks + it.system_ticks <= CPU_TICKS_MAX)
}

/// Retries `write` while the disk or quota is full.
fn retry_while_disk_is_full<T>(
    pause: Duration,
    write: impl Fn() -> io::Result<T>,
) -> io::Result<T> {
    loop {
        match write().map_err(|error| (error.kind(), error)) {
            Ok(written) => return Ok(written),
            Err((io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded, _)) => {
                std::thread::sleep(pause);
            }
            Err((_, error)) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// Returns the number of attempts and the last result.
    fn check(outcomes: &[Result<(), io::ErrorKind>]) -> (usize, Result<(), io::ErrorKind>) {
        let left = RefCell::new(outcomes.iter());
        let last = retry_while_disk_is_full(Duration::ZERO, || {
            let outcome = left.borrow_mut().next().expect("an outcome for each try");
            outcome.map_err(io::Error::from)
        });
        let written = outcomes.len() - left.borrow().len();
        (written, last.map_err(|error| error.kind()))
    }

    #[test]
    fn only_a_full_disk_is_retried() {
        use io::ErrorKind::{PermissionDenied, QuotaExceeded, StorageFull};
        assert_eq!(check(&[Ok(())]), (1, Ok(())));
        assert_eq!(check(&[Err(StorageFull), Err(QuotaExceeded), Ok(())]), (3, Ok(())));
        let broken = [Err(StorageFull), Err(PermissionDenied), Ok(())];
        assert_eq!(check(&broken), (2, Err(PermissionDenied)));
    }
}
