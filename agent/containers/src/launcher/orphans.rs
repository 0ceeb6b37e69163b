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
use agent_shim::exec_in_container;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::process::ProcessExt;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};

/// Time that a shim has to terminate its container. A stopped shim never does.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How long a killed agent's child may still hold the lock, between `fork` and `exec`.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// The suffix that `/proc` adds to the path of a deleted directory.
const DELETED_SUFFIX: &str = " (deleted)";

/// A shim of any agent. Its working directory is the container's runtime directory.
struct Shim {
    process: Process,
    container_id: String,
    /// The runtime directory of its agent.
    runtime_dir: PathBuf,
    has_directory: bool,
}

/// Locks a runtime directory while the returned file is open. Fails if another agent holds it.
pub fn hold(runtime_dir: &Path) -> io::Result<File> {
    // Any user that can open it could take the lock before the next agent.
    fs::set_permissions(runtime_dir, Permissions::from_mode(0o700))?;
    let directory = File::open(runtime_dir)?;
    let started = Instant::now();
    while let Err(error) = directory.try_lock() {
        if started.elapsed() > LOCK_TIMEOUT {
            return Err(io::Error::other(format!("locked by another agent: {error}")));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(directory)
}

/// Kills the orphans of an agent that listens on `address` and has the containers `known`, and waits for their shims to
/// exit.
pub fn end(address: &str, runtime_dir: &Path, known: &BTreeSet<String>) {
    let is_unknown = |shim: &Shim| {
        let directory = RuntimeDirectory(runtime_dir.join(&shim.container_id));
        // Without its claim file, a running container could not be tracked.
        let is_known = known.contains(&shim.container_id) && directory.has_claim();
        shim.runtime_dir == runtime_dir && !is_known
    };
    let mut remaining: Vec<_> =
        shims().filter(|shim| is_unknown(shim) || shim.is_orphan(address)).collect();
    for Shim { process, container_id, .. } in &remaining {
        tracing::warn!(container_id, pid = process.pid, "killing orphaned container");
        // The shim may have exited meanwhile.
        let _ = kill(Pid::from_raw(process.pid), Signal::SIGINT);
    }
    let started = Instant::now();
    while !remaining.is_empty() {
        if started.elapsed() > EXIT_TIMEOUT {
            for Shim { process, container_id, .. } in &remaining {
                tracing::warn!(
                    container_id,
                    "shim did not terminate its container; killing the shim"
                );
                let _ = kill(Pid::from_raw(process.pid), Signal::SIGKILL);
            }
            return;
        }
        std::thread::sleep(POLL_INTERVAL);
        remaining.retain(|shim| shim.process.is_alive());
    }
}

/// Terminates the containers whose runtime directory is below `under`, each with its grace period, after `prepare` has
/// returned for its directory. Returns the ids of those that outlast the timeout.
pub fn terminate_below(
    under: &Path,
    timeout: Duration,
    prepare: impl Fn(&Path) + Sync,
) -> Vec<String> {
    let mut remaining: Vec<_> = shims().filter(|it| it.runtime_dir.starts_with(under)).collect();
    let started = Instant::now();
    let terminate = &|shim: &Shim| {
        prepare(&shim.runtime_dir.join(&shim.container_id));
        if shim.process.is_alive() {
            let _ = kill(Pid::from_raw(shim.process.pid), Signal::SIGTERM);
        }
    };
    std::thread::scope(|scope| {
        for shim in &remaining {
            if std::thread::Builder::new().spawn_scoped(scope, move || terminate(shim)).is_err() {
                terminate(shim);
            }
        }
    });
    while !remaining.is_empty() && started.elapsed() < timeout {
        std::thread::sleep(Duration::from_millis(20));
        remaining.retain(|shim| shim.process.is_alive());
    }
    remaining.into_iter().map(|shim| shim.container_id).collect()
}

/// Returns the ids of all containers on this host that have a shim.
pub fn containers() -> BTreeSet<String> {
    shims().map(|shim| shim.container_id).collect()
}

/// Lists the shims of this user. Other users' processes can have any command line.
fn shims() -> impl Iterator<Item = Shim> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes.filter_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let command_line = fs::read(entry.path().join("cmdline")).ok()?;
        let is_shim = command_line.strip_suffix(b"\0shim\0").is_some_and(|it| !it.contains(&0));
        if !is_shim || !is_own(&entry.path()) || is_runner(&entry.path()) {
            return None;
        }
        let directory = fs::read_link(entry.path().join("cwd")).ok()?;
        // A fork server's working directory is `/`.
        let name = directory.file_name()?.to_str()?;
        let removed = name.strip_suffix(DELETED_SUFFIX);
        let container_id = removed.unwrap_or(name).to_owned();
        let runtime_dir = directory.parent()?.to_owned();
        let (process, has_directory) = (Process::find(pid)?, removed.is_none());
        Some(Shim { process, container_id, runtime_dir, has_directory })
    })
}

/// Returns whether all user ids of a process are this user's, which excludes setuid programs that others started.
fn is_own(process: &Path) -> bool {
    let status = fs::read_to_string(process.join("status")).unwrap_or_default();
    let users = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    let own = geteuid().as_raw().to_string();
    users.is_some_and(|users| users.split_ascii_whitespace().all(|user| user == own))
}

/// Returns whether a process belongs to a check or a hook, whose working directory is inside its container.
fn is_runner(process: &Path) -> bool {
    let name = fs::read(process.join("comm")).unwrap_or_default();
    name.trim_ascii_end() == exec_in_container::NAME.to_bytes()
}

impl Shim {
    fn is_orphan(&self, address: &str) -> bool {
        !self.has_directory || self.is_replaced(address)
    }

    /// Returns whether its agent is not running and had `address` in this network namespace.
    fn is_replaced(&self, address: &str) -> bool {
        let directory = PathBuf::from(format!("/proc/{}/cwd", self.process.pid));
        let runtime_dir = File::open(directory.join(".."));
        let is_held = runtime_dir.and_then(|it| Ok(it.try_lock_shared()?)).is_err();
        let spec = RuntimeDirectory(directory).read_spec();
        let network = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
        let is_same_network = network(&self.process.pid.to_string()) == network("thread-self");
        !is_held && is_same_network && spec.is_ok_and(|spec| spec.agent == address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_agent_can_lock_a_runtime_directory() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let held = hold(directory.path()).expect("free");
        let error = hold(directory.path()).expect_err("held").to_string();
        assert!(error.starts_with("locked by another agent"), "{error}");
        drop(held);
        hold(directory.path()).expect("free again");
    }
}
