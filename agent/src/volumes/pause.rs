//! Freezes containers. A process of its own thaws them when the agent exits, or at the deadline.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use agent_containers::checks::excuse_until;
use agent_shim::cgroups::Tree;
use agent_shim::runtime_directory::RuntimeDirectory;

/// The longest pause.
pub(super) const LIMIT: Duration = Duration::from_secs(60);
/// How long processes may take to stop. One that waits for a disk stops afterwards.
const FREEZE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a container may take to respond again.
const RECOVERY: Duration = Duration::from_secs(1);
/// Its arguments are the limit in seconds, and each freezer's file with the value that thaws.
const WATCHDOG: &str = r#"trap '' TERM INT HUP; timeout -s KILL "$0" cat; while [ $# -gt 0 ]; do echo "$2" >"$1"; shift 2; done"#;

/// Frozen containers. Dropping it thaws them.
pub(super) struct Pause {
    /// Each with its runtime directory.
    trees: Vec<(PathBuf, Tree)>,
    watchdog: Child,
    began: Instant,
}

fn tree_of(directory: &Path) -> io::Result<Tree> {
    let missing = || {
        io::Error::new(
            io::ErrorKind::Unsupported,
            "its container has no cgroup, so it cannot be paused",
        )
    };
    RuntimeDirectory(directory.to_owned()).read_spec()?.tree.ok_or_else(missing)
}

impl Pause {
    /// Returns once no process of the containers with these runtime directories runs.
    pub(super) fn begin(directories: impl Iterator<Item = PathBuf>) -> io::Result<Self> {
        let trees = directories
            .map(|it| tree_of(&it).map(|tree| (it, tree)))
            .collect::<io::Result<Vec<_>>>()?;
        let mut command = Command::new("sh");
        command.args(["-c", WATCHDOG, &LIMIT.as_secs().to_string()]);
        for (file, _, thawed) in trees.iter().map(|(_, it)| it.freezer()) {
            command.arg(file).arg(thawed);
        }
        let watchdog = command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        // Otherwise systemd could kill it with the agent, and the next agent would thaw the containers.
        let _ = agent_shim::cgroups::leave_service(watchdog.id());
        let pause = Self { trees, watchdog, began: Instant::now() };
        for (directory, tree) in &pause.trees {
            excuse_until(directory, pause.began + LIMIT);
            let (file, frozen, _) = tree.freezer();
            fs::write(file, frozen)?;
        }
        while !pause.is_frozen()? {
            if pause.elapsed() > FREEZE_TIMEOUT {
                return Err(io::Error::other(
                    "a process does not stop; it may be waiting for a disk",
                ));
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(pause)
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    fn is_frozen(&self) -> io::Result<bool> {
        self.trees.iter().try_fold(true, |all, (_, tree)| Ok(all && tree.is_frozen()?))
    }

    /// Fails if a container has run since the pause began.
    pub(super) fn check(&self) -> io::Result<()> {
        if self.elapsed() + RECOVERY >= LIMIT {
            let cause = format!(
                "the changed files were not copied within a pause of {LIMIT:?}; use a filesystem with reflinks"
            );
            return Err(io::Error::new(io::ErrorKind::TimedOut, cause));
        }
        // A process that joins, such as a health check, is frozen too. Until then the cgroup reports that it is freezing.
        for (file, _, thawed) in self.trees.iter().map(|(_, it)| it.freezer()) {
            if fs::read_to_string(file)?.trim() == thawed {
                let cause = "a container was stopped during the snapshot";
                return Err(io::Error::new(io::ErrorKind::Interrupted, cause));
            }
        }
        Ok(())
    }
}

/// Returns the inodes that the containers with these runtime directories can change through memory.
pub(super) fn mapped_inodes(directories: impl Iterator<Item = PathBuf>) -> BTreeSet<u64> {
    let trees = directories.filter_map(|it| tree_of(&it).ok());
    let processes = trees.flat_map(|it| it.processes().unwrap_or_default());
    let mut inodes = BTreeSet::new();
    for maps in processes.filter_map(|pid| fs::read(format!("/proc/{pid}/maps")).ok()) {
        for line in String::from_utf8_lossy(&maps).lines() {
            let mut fields = line.split_ascii_whitespace();
            if fields.nth(1).is_some_and(|it| it.contains('w') && it.ends_with('s')) {
                inodes.extend(fields.nth(2).and_then(|it| it.parse::<u64>().ok()));
            }
        }
    }
    inodes
}

impl Drop for Pause {
    fn drop(&mut self) {
        for (directory, tree) in &self.trees {
            thaw(tree);
            excuse_until(directory, Instant::now() + RECOVERY);
        }
        // This closes its input.
        let _ = self.watchdog.wait();
    }
}

fn thaw(tree: &Tree) {
    let (file, _, thawed) = tree.freezer();
    // The container may have ended.
    let _ = fs::write(file, thawed);
}

/// Thaws all containers, in case that an agent was killed together with its watchdog.
pub(super) fn thaw_all(runtime_dir: &Path) {
    let directories = fs::read_dir(runtime_dir).into_iter().flatten().flatten();
    directories.filter_map(|it| tree_of(&it.path()).ok()).for_each(|it| thaw(&it));
}
