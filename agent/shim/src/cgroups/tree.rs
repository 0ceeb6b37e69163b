//! Kills all processes of a container's cgroup, including those that fork or daemonize.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use cgroups_rs::freezer::{FreezerController, FreezerState};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use super::{files, leaf, sweep};

/// How long one round waits for processes to freeze. Those that sleep in the kernel take longer, but cannot fork
/// meanwhile.
const FREEZE_TIMEOUT: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum wait for all processes to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of passes over processes that fork while they are moved.
const RELEASE_ROUNDS: usize = 100;

/// The cgroup that contains all processes of one container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tree {
    directory: PathBuf,
    is_unified: bool,
}

impl Tree {
    pub(super) fn new(directory: PathBuf, is_unified: bool) -> Self {
        Self { directory, is_unified }
    }

    pub fn directory(&self) -> &PathBuf {
        &self.directory
    }

    /// Returns the child cgroup for a nested container.
    #[must_use]
    pub fn within(&self, own: &str) -> Self {
        Self { directory: self.directory.join(own), is_unified: self.is_unified }
    }

    /// Returns whether no process is left.
    pub fn is_empty(&self) -> bool {
        files::all_processes(&self.directory).is_ok_and(|processes| processes.is_empty())
    }

    /// Lists the processes, including those of nested containers.
    pub fn processes(&self) -> io::Result<Vec<i32>> {
        files::subtree_processes(&self.directory)
    }

    /// Returns the file that controls the freezer, with its values for freezing and for thawing.
    pub fn freezer(&self) -> (PathBuf, &'static str, &'static str) {
        if self.is_unified {
            (self.directory.join("cgroup.freeze"), "1", "0")
        } else {
            (self.directory.join("freezer.state"), "FROZEN", "THAWED")
        }
    }

    /// Returns whether every process has stopped for the freezer.
    pub fn is_frozen(&self) -> io::Result<bool> {
        let (file, line) = if self.is_unified {
            ("cgroup.events", "frozen 1")
        } else {
            ("freezer.state", "FROZEN")
        };
        Ok(fs::read_to_string(self.directory.join(file))?.lines().any(|it| it == line))
    }

    /// Moves the processes of a nested cgroup to its parent, whose container they then belong to.
    pub(crate) fn release(&self) {
        let entry_file = self.directory.with_file_name("cgroup.procs");
        for _ in (0..RELEASE_ROUNDS).take_while(|_| !self.is_empty()) {
            for pid in files::processes(&self.directory).unwrap_or_default() {
                // The process may have exited meanwhile.
                let _ = leaf::enter(&entry_file, Pid::from_raw(pid));
            }
        }
    }

    /// Sends SIGKILL to all processes at once. A concurrent fork may need another round.
    pub fn kill(&self) -> io::Result<()> {
        if self.is_unified {
            match fs::write(self.directory.join("cgroup.kill"), "1") {
                // The file exists since Linux 5.14.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                result => return result,
            }
        }
        self.kill_frozen()
    }

    /// Freezes the processes, so that they cannot fork, and kills them.
    fn kill_frozen(&self) -> io::Result<()> {
        let freezer = FreezerController::new(self.directory.clone(), self.is_unified);
        if !self.directory.exists() {
            return Ok(());
        }
        // Before Linux 5.2, cgroups v2 have no freezer, and only repeated rounds stop a forking process.
        let can_freeze = !self.is_unified || self.directory.join("cgroup.freeze").exists();
        if can_freeze {
            freezer.freeze().map_err(io::Error::other)?;
        }
        let started = Instant::now();
        while matches!(freezer.state(), Ok(FreezerState::Freezing))
            && started.elapsed() < FREEZE_TIMEOUT
        {
            std::thread::sleep(POLL_INTERVAL);
        }
        let processes = files::all_processes(&self.directory);
        for pid in processes.iter().flatten() {
            // The process may have exited meanwhile.
            let _ = kill(Pid::from_raw(*pid), Signal::SIGKILL);
        }
        // On v1, frozen processes do not die until they are thawed.
        if can_freeze {
            freezer.thaw().map_err(io::Error::other)?;
        }
        processes.map(drop)
    }

    /// Removes the cgroup once no process is left.
    pub fn remove(&self) -> io::Result<()> {
        sweep::remove(&self.directory)
    }

    /// Kills until no process is left. Returns false if some do not exit, for example because they wait for a dead
    /// disk.
    pub fn end(&self) -> bool {
        // A previous killer that was itself killed may have left the cgroup and its descendants frozen.
        let _ = FreezerController::new(self.directory.clone(), self.is_unified).thaw();
        let started = Instant::now();
        while !self.is_empty() {
            if started.elapsed() > EXIT_TIMEOUT {
                return false;
            }
            if let Err(error) = self.kill() {
                tracing::warn!(cgroup = %self.directory.display(), %error, "cannot kill cgroup");
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        true
    }
}
