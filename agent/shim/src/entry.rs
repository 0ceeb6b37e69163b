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
use crate::container::program::forget_keys;
use crate::runtime_directory::RuntimeDirectory;
use crate::supervisor::{Running, Supervisor};
use crate::{exec_in_container, fork_server};

/// What the shim says on standard output once the container runs or has failed to, unless it says why it failed itself.
pub const ANSWER: &str = "1";

/// Exit status of a shim that did not get its container because somebody else had claimed it.
const NOT_OURS: i32 = 3;
/// Exit status of a shim that could not do its work; why stands in the `exit` file if it could be
/// written.
const BROKEN: i32 = 4;
/// Pause between two tries to keep how a container ended on a disk that is full.
const ROOM_PAUSE: Duration = Duration::from_secs(1);

/// Forks shims for an agent, each of which runs one container. If the `arguments` are a container's runtime directory and
/// a command, that is run beside the container. Returns the exit status of any of these processes.
pub fn shim_main(arguments: &[OsString]) -> i32 {
    // It was run by a number, and would be called that.
    let _ = set_name(c"mesolith");
    if let [directory, command @ ..] = arguments {
        let directory = RuntimeDirectory(PathBuf::from(directory));
        return exec_in_container::run(&directory, command).unwrap_or(BROKEN);
    }
    match fork_server::serve() {
        Ok(Some(directory)) => shim(&directory),
        Ok(None) => 0,
        Err(_) => BROKEN,
    }
}

/// Runs one container.
fn shim(directory: &RuntimeDirectory) -> i32 {
    match run(directory) {
        Ok(status) => status,
        Err(error) => {
            // What nobody watches and nobody can end any more must not run on.
            let group = directory.read_spec().ok().and_then(|spec| spec.tree);
            process_tree::end_all(group.as_ref());
            let failure = format!("the container's shim failed: {error}");
            // Nobody is left to hear of a second failure; the agent finds a claim without an exit.
            let exit = Exit { failure: Some(failure.clone()), ..Exit::default() };
            let _ = directory.record_exit(&exit);
            // On a full disk this is all that is heard of it.
            answer(&failure);
            BROKEN
        }
    }
}

fn run(directory: &RuntimeDirectory) -> io::Result<i32> {
    forget_keys();
    // A session of its own keeps the terminal's Ctrl-C away from it, and what a container can have a process of another shim's
    // send to its group. It fails only for a process group leader, which has what we want already.
    let _ = setsid();
    set_child_subreaper(true)?;
    // This shows agents to come whether the directory is still there.
    std::env::set_current_dir(&directory.0)?;
    let spec = directory.read_spec()?;
    // Open before the claim: whoever sees the claim may send orders.
    let control = OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(directory.control())?;
    let myself = Process::find(std::process::id() as i32)
        .ok_or_else(|| io::Error::other("cannot find this process in /proc"))?;
    if !directory.claim(&myself, false)? {
        return Ok(NOT_OURS);
    }
    let supervisor = Supervisor::new(spec, control)?;
    let mut running = supervisor.start(directory);
    let exit = match &mut running {
        Ok(running) => {
            directory.record_started(&running.process())?;
            answer(ANSWER);
            running.supervise()?
        }
        Err(failure) => Exit { failure: Some(failure.to_string()), ..Exit::default() },
    };
    if exit.status.is_some() {
        // Nobody else will ever know it: a full disk is waited for.
        when_there_is_room(ROOM_PAUSE, || directory.record_exit(&exit))?;
    } else {
        directory.record_exit(&exit)?;
    }
    answer(ANSWER);
    let _ = running.map(Running::finish);
    Ok(0)
}

/// Repeats `write` for as long as it fails for want of room.
fn when_there_is_room(pause: Duration, write: impl Fn() -> io::Result<()>) -> io::Result<()> {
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

/// Wakes the agent; an agent that is gone meanwhile reads the directory instead.
fn answer(text: &str) {
    let _ = io::stdout().write_all(text.as_bytes());
    let _ = io::stdout().flush();
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// Tells how often was written, and how the last time went.
    fn check(outcomes: &[Result<(), io::ErrorKind>]) -> (usize, Result<(), io::ErrorKind>) {
        let left = RefCell::new(outcomes.iter());
        let last = when_there_is_room(Duration::ZERO, || {
            let outcome = left.borrow_mut().next().expect("an outcome for each try");
            outcome.map_err(io::Error::from)
        });
        let written = outcomes.len() - left.borrow().len();
        (written, last.map_err(|error| error.kind()))
    }

    #[test]
    fn a_full_disk_is_waited_for_and_nothing_else_is() {
        use io::ErrorKind::{PermissionDenied, QuotaExceeded, StorageFull};
        assert_eq!(check(&[Ok(())]), (1, Ok(())));
        assert_eq!(check(&[Err(StorageFull), Err(QuotaExceeded), Ok(())]), (3, Ok(())));
        let broken = [Err(StorageFull), Err(PermissionDenied), Ok(())];
        assert_eq!(check(&broken), (2, Err(PermissionDenied)));
    }
}
