//! Signals, kills and reaps a process tree.

use std::time::{Duration, Instant};

use agent_sys::process;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rustix::process::WaitOptions;

use crate::cgroups::tree::Tree;

/// Maximum wait for a killed tree. Only unkillable processes, such as those waiting for a dead disk, take longer; the
/// container's exit is reported regardless.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Sends `signal` to all descendants.
pub(crate) fn signal_all(signal: Signal) {
    for pid in process::descendants(std::process::id() as i32) {
        // The process may have exited meanwhile.
        let _ = kill(Pid::from_raw(pid), signal);
    }
}

/// Sends SIGKILL to all descendants and to the cgroup `group`.
pub(crate) fn kill_all(group: Option<&Tree>) {
    signal_all(Signal::SIGKILL);
    // If killing the cgroup fails, the processes have been signalled individually.
    let _ = group.map(Tree::kill);
}

/// Kills and reaps all descendants, even if they keep forking.
///
/// This process is the subreaper, so none can leave the tree. Each round stops the processes before killing them, so
/// that a fork bomb runs out of parents. After a few rounds the cgroup is killed as a whole, if there is one, which is
/// reliable but slower.
pub(crate) fn kill_and_reap_all(group: Option<&Tree>) {
    let started = Instant::now();
    for round in 0_u32.. {
        // Most containers leave no processes.
        let has_ended = reap(None).is_empty_tree && group.is_none_or(Tree::is_empty);
        if has_ended || started.elapsed() > EXIT_TIMEOUT {
            return;
        }
        signal_all(Signal::SIGSTOP);
        signal_all(Signal::SIGKILL);
        std::thread::sleep(POLL_INTERVAL);
        if round >= PLAIN_ROUNDS {
            // On failure, the next round signals the processes individually.
            let _ = group.map(Tree::kill);
        }
    }
}

/// Number of rounds before the cgroup is killed as a whole.
const PLAIN_ROUNDS: u32 = 5;

/// The result of one round of reaping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reaped {
    /// The raw wait status of the requested process, if it has exited.
    pub(crate) status: Option<i32>,
    /// Whether no child is left.
    pub(crate) is_empty_tree: bool,
    /// The largest resident set of the reaped processes and their descendants.
    pub(crate) memory_kb: u64,
}

/// Reaps one child, and returns its PID and raw wait status. Unlike `nix`, this supports real-time signals.
pub(crate) fn wait_any(options: WaitOptions) -> rustix::io::Result<Option<(Pid, i32)>> {
    let reaped = rustix::io::retry_on_intr(|| rustix::process::wait(options))?;
    Ok(reaped.map(|(pid, status)| (Pid::from_raw(pid.as_raw_nonzero().get()), status.as_raw())))
}

/// Converts a raw wait status to the shell's convention, which adds 128 to the number of a signal.
pub(crate) fn shell_status(status: i32) -> u8 {
    let code = if libc::WIFEXITED(status) {
        libc::WEXITSTATUS(status)
    } else {
        128 + libc::WTERMSIG(status)
    };
    code as u8
}

/// Reaps all exited children, and returns the status of `main`.
#[expect(unsafe_code, reason = "neither nix nor rustix has wait4(2)")]
pub(crate) fn reap(main: Option<Pid>) -> Reaped {
    let (mut status, mut memory_kb) = (None, 0_u64);
    loop {
        let mut exited = 0;
        // SAFETY: the structure has only integers.
        let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
        // SAFETY: both pointers are valid during the call.
        let pid = unsafe { libc::wait4(-1, &raw mut exited, libc::WNOHANG, &raw mut usage) };
        if pid <= 0 {
            return Reaped { status, is_empty_tree: pid < 0, memory_kb };
        }
        memory_kb = memory_kb.max(usage.ru_maxrss as u64);
        if main == Some(Pid::from_raw(pid)) {
            status = Some(exited);
        }
    }
}
