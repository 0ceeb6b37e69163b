//! Kills orphaned containers before the agent offers their resources. A container is an orphan if:
//!
//! - its runtime directory was deleted;
//! - its agent is not running and this agent has taken over that address; or
//! - it is in this agent's runtime directory but not in the checkpoint.
//!
//! Containers of an agent that is merely down keep running. Detection inspects only the shims and needs no cgroups.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_model::launch::Process;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::process::ProcessExt;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};

/// How long a shim may take to end its container. One that is stopped never will.
const END_LIMIT: Duration = Duration::from_secs(15);
/// Pause between two looks.
const PAUSE: Duration = Duration::from_millis(1);
/// How long a directory may be held by what a killed agent left: a child that was not yet a program of its own.
const HELD: Duration = Duration::from_secs(2);
/// What the kernel adds to the name of a directory that was removed.
const REMOVED: &str = " (deleted)";

/// A process above a container, of whichever agent. It stands in the container's runtime directory.
struct Shim {
    process: Process,
    container_id: String,
    /// Where all containers of its agent have theirs.
    runtime_dir: PathBuf,
    has_directory: bool,
}

/// Shows that the agent of a runtime directory runs, for as long as the file is open. Fails if another one does.
pub fn hold(runtime_dir: &Path) -> io::Result<File> {
    // Whoever can open it could have it before the next agent.
    fs::set_permissions(runtime_dir, Permissions::from_mode(0o700))?;
    let directory = File::open(runtime_dir)?;
    let started = Instant::now();
    while let Err(error) = directory.try_lock() {
        if started.elapsed() > HELD {
            return Err(io::Error::other(format!("locked by another agent: {error}")));
        }
        std::thread::sleep(PAUSE);
    }
    Ok(directory)
}

/// Ends all that are orphans to an agent which listens at `address` and has these containers in its runtime directory, and
/// waits until they have gone.
pub fn end(address: &str, runtime_dir: &Path, known: &BTreeSet<String>) {
    let is_unknown = |shim: &Shim| {
        let directory = RuntimeDirectory(runtime_dir.join(&shim.container_id));
        // of one whose claim somebody has removed nobody would know any more that it runs
        let is_known = known.contains(&shim.container_id) && directory.has_claim();
        shim.runtime_dir == runtime_dir && !is_known
    };
    let mut left: Vec<_> =
        shims().filter(|shim| is_unknown(shim) || shim.is_orphan(address)).collect();
    for Shim { process, container_id, .. } in &left {
        tracing::warn!(container_id, pid = process.pid, "killing orphaned container");
        // one that has ended meanwhile needs no signal
        let _ = kill(Pid::from_raw(process.pid), Signal::SIGINT);
    }
    let started = Instant::now();
    while !left.is_empty() {
        if started.elapsed() > END_LIMIT {
            for Shim { process, container_id, .. } in &left {
                tracing::warn!(
                    container_id,
                    "shim did not terminate its container; killing the shim"
                );
                let _ = kill(Pid::from_raw(process.pid), Signal::SIGKILL);
            }
            return;
        }
        std::thread::sleep(PAUSE);
        left.retain(|shim| shim.process.is_alive());
    }
}

/// Names of all containers on this machine that a shim watches.
pub fn containers() -> BTreeSet<String> {
    shims().map(|shim| shim.container_id).collect()
}

/// The shims of this user: what others run may call itself anything.
fn shims() -> impl Iterator<Item = Shim> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes.filter_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let command_line = fs::read(entry.path().join("cmdline")).ok()?;
        let is_shim = command_line.strip_suffix(b"\0shim\0").is_some_and(|it| !it.contains(&0));
        if !is_shim || !is_own(&entry.path()) {
            return None;
        }
        let directory = fs::read_link(entry.path().join("cwd")).ok()?;
        // A nursery stands at the root.
        let name = directory.file_name()?.to_str()?;
        let removed = name.strip_suffix(REMOVED);
        let container_id = removed.unwrap_or(name).to_owned();
        let runtime_dir = directory.parent()?.to_owned();
        let (process, has_directory) = (Process::find(pid)?, removed.is_none());
        Some(Shim { process, container_id, runtime_dir, has_directory })
    })
}

/// Whether a process is this user's in every way. What somebody else starts may have his rights for a while (setuid).
fn is_own(process: &Path) -> bool {
    let status = fs::read_to_string(process.join("status")).unwrap_or_default();
    let users = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    let own = geteuid().as_raw().to_string();
    users.is_some_and(|users| users.split_ascii_whitespace().all(|user| user == own))
}

impl Shim {
    fn is_orphan(&self, address: &str) -> bool {
        !self.has_directory || self.is_replaced(address)
    }

    /// Whether its agent does not run, and was reached at `address` in this network: in another that is somebody else's.
    fn is_replaced(&self, address: &str) -> bool {
        let directory = PathBuf::from(format!("/proc/{}/cwd", self.process.pid));
        let runtime_dir = File::open(directory.join(".."));
        let is_held = runtime_dir.and_then(|it| Ok(it.try_lock_shared()?)).is_err();
        let spec = RuntimeDirectory(directory).read_spec();
        let network = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
        let is_here = network(&self.process.pid.to_string()) == network("thread-self");
        !is_held && is_here && spec.is_ok_and(|spec| spec.agent == address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runtime_directory_is_one_agents() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let held = hold(directory.path()).expect("free");
        let error = hold(directory.path()).expect_err("held").to_string();
        assert!(error.starts_with("locked by another agent"), "{error}");
        drop(held);
        hold(directory.path()).expect("free again");
    }
}
