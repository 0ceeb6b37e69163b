//! The shim's entry point.
//!
//! The [fork server](crate::fork_server) starts a shim with a container's runtime directory. The shim claims the
//! container, starts it in a new session, notifies the agent on standard output and then reads commands from the
//! directory's FIFO. It is single-threaded so that it can fork, and has no async runtime so that it stays small.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::Duration;

use agent_model::exit::Exit;
use agent_model::launch::Process;
use agent_sys::process::ProcessExt;
use nix::sys::prctl::{set_child_subreaper, set_name};
use nix::unistd::setsid;

use crate::container::process_tree;
use crate::container::program::join_new_keyring;
use crate::runtime_directory::RuntimeDirectory;
use crate::supervisor::{Running, Supervisor};
use crate::{exec_in_container, fork_server};

/// The shim's response on standard output once the container runs or has failed. If the shim itself fails, it writes
/// the cause instead.
pub const STARTED_RESPONSE: &str = "1";

/// Exit status of a shim whose container was already claimed.
const ALREADY_CLAIMED: i32 = 3;
/// Exit status of a shim that failed. The cause is in the `exit` file, if that could be written.
const SHIM_FAILED: i32 = 4;
/// Delay between attempts to persist the exit status on a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs the fork server, each of whose children runs one container. If `arguments` are a runtime directory and a
/// command, executes the command in that container instead. Returns the process's exit status.
pub fn shim_main(arguments: &[OsString]) -> i32 {
    // It was executed through `/proc/self/fd`, and would be named after the descriptor.
    let _ = set_name(c"mesolith");
    if let [directory, command @ ..] = arguments {
        let directory = RuntimeDirectory(PathBuf::from(directory));
        return exec_in_container::run(&directory, command).unwrap_or(SHIM_FAILED);
    }
    match fork_server::serve() {
        Ok(Some(directory)) => shim(&directory),
        Ok(None) => 0,
        Err(_) => SHIM_FAILED,
    }
}

/// Runs one container.
fn shim(directory: &RuntimeDirectory) -> i32 {
    match run(directory) {
        Ok(status) => status,
        Err(error) => {
            // An unsupervised container must not keep running.
            let group = directory.read_spec().ok().and_then(|spec| spec.tree);
            process_tree::kill_and_reap_all(group.as_ref());
            let failure = format!("the container's shim failed: {error}");
            // A second failure cannot be reported; the agent then finds a claim without an exit.
            let exit = Exit { failure: Some(failure.clone()), ..Exit::default() };
            let _ = directory.record_exit(&exit);
            // On a full disk, this is the only report.
            respond(&failure);
            SHIM_FAILED
        }
    }
}

fn run(directory: &RuntimeDirectory) -> io::Result<i32> {
    join_new_keyring();
    // A new session shields the shim from the terminal's Ctrl-C, and from signals that a container makes another shim's
    // process send to its group. It fails only for a process group leader, which is already separate.
    let _ = setsid();
    set_child_subreaper(true)?;
    // Through the working directory, later agents detect whether the runtime directory still exists.
    std::env::set_current_dir(&directory.0)?;
    let spec = directory.read_spec()?;
    // Opened before the claim, because the agent may send commands as soon as it sees that.
    let control = OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(directory.control())?;
    let own_process = Process::find(std::process::id() as i32)
        .ok_or_else(|| io::Error::other("cannot find this process in /proc"))?;
    if !directory.claim(&own_process, false)? {
        return Ok(ALREADY_CLAIMED);
    }
    let supervisor = Supervisor::new(spec, control)?;
    let mut running = supervisor.start(directory);
    let exit = match &mut running {
        Ok(running) => {
            directory.record_started(&running.process())?;
            respond(STARTED_RESPONSE);
            running.supervise()?
        }
        Err(failure) => Exit { failure: Some(failure.to_string()), ..Exit::default() },
    };
    if exit.status.is_some() {
        // Only this process knows the status, so it waits for disk space.
        retry_while_disk_is_full(DISK_FULL_RETRY_DELAY, || directory.record_exit(&exit))?;
    } else {
        directory.record_exit(&exit)?;
    }
    respond(STARTED_RESPONSE);
    let _ = running.map(Running::finish);
    Ok(0)
}

/// Retries `write` while the disk or quota is full.
fn retry_while_disk_is_full(pause: Duration, write: impl Fn() -> io::Result<()>) -> io::Result<()> {
    loop {
        match write().map_err(|error| (error.kind(), error)) {
            Ok(()) => return Ok(()),
            Err((io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded, _)) => {
                std::thread::sleep(pause);
            }
            Err((_, error)) => return Err(error),
        }
    }
}

/// Wakes the agent. If the agent has exited, the next one reads the runtime directory instead.
fn respond(text: &str) {
    let _ = io::stdout().write_all(text.as_bytes());
    let _ = io::stdout().flush();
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
