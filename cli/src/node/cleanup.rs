//! Removes a node's daemons, containers, network and files from its host.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use agent_sys::remove::{clear, remove};
use anyhow::{Context, ensure};

use super::daemons::{Daemon, LOCAL_BACKUPS, runtime_dir};
use super::host::Host;
use super::{change, machine, units};

const STOP_TIMEOUT: Duration = Duration::from_secs(80);
/// How long a daemon that runs without systemd may take to exit after its removal.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);
/// The entries of the agent's directory with persistent and anonymous volumes.
const VOLUMES: [&str; 2] = ["volumes", "replicas"];

/// What is not deleted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kept {
    pub(crate) volumes: bool,
    /// The journal, with the keys that open it.
    pub(crate) journal: bool,
}

/// Returns whether the work directory may be a copy, whose key must not remove the original.
pub(crate) fn may_be_clone(host: &Host) -> bool {
    machine::is_other(host.profile.machine.as_deref())
        || (host.profile.machine.is_none() && change::has_lost_address(host))
}

/// Returns whether the host has the node's address, as the original does after a replacement of its hardware.
pub(crate) fn may_be_original(host: &Host) -> bool {
    !change::has_lost_address(host)
}

/// Stops the daemons and the containers, and removes the cluster network.
pub(crate) fn stop(host: &Host) -> anyhow::Result<()> {
    if units::are_installed(host) {
        units::remove([Daemon::Agent, Daemon::Master])?;
    }
    let began = Instant::now();
    while let Some(daemon) = Daemon::of(host).find(|it| it.is_running(host)) {
        ensure!(
            began.elapsed() < EXIT_TIMEOUT,
            "the {} still runs; stop it, and run this again",
            daemon.name()
        );
        std::thread::sleep(Duration::from_millis(100));
    }
    let (runtime, agent) = (runtime_dir(host)?, host.work_dir.join(Daemon::Agent.name()));
    for under in [&runtime, &agent].into_iter().filter_map(|it| it.canonicalize().ok()) {
        let running = agent::stop_containers(&under, STOP_TIMEOUT);
        ensure!(running.is_empty(), "timed out waiting for containers {}", running.join(", "));
    }
    if let Err(error) = network::host::remove(&agent) {
        cli_client::say::say(&format!(
            "warning: cannot remove the cluster network, which a reboot does: {error}"
        ));
    }
    remove(&runtime).with_context(|| format!("cannot delete {}", runtime.display()))
}

/// Deletes the node's files, its key last, so that this can be repeated. Returns the directories with what is kept.
pub(crate) fn delete(host: &Host, kept: Kept) -> anyhow::Result<Vec<PathBuf>> {
    let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string().replace(':', "");
    let (target, agent) =
        (host.work_dir.join(format!("kept-{time}")), host.work_dir.join(Daemon::Agent.name()));
    let mut paths = Vec::new();
    let entries = fs::read_dir(&agent).into_iter().flatten().flatten();
    let entries = entries
        .map(|it| (it.path(), kept.volumes && VOLUMES.iter().any(|name| it.file_name() == *name)));
    let own = [
        ("run", false),
        (Daemon::Master.name(), kept.journal),
        (LOCAL_BACKUPS, kept.journal),
        ("node", kept.journal),
    ];
    for (path, is_kept) in
        entries.chain(own.map(|(name, it)| (host.work_dir.join(name), it))).collect::<Vec<_>>()
    {
        if is_kept && fs::read_dir(&path).is_ok_and(|mut it| it.next().is_some()) {
            paths.push(set_aside(&path, &target));
        } else {
            delete_entry(&path).with_context(|| format!("cannot delete {}", path.display()))?;
        }
    }
    // Either may be a mount point, or hold what is kept.
    let _ = (fs::remove_dir(&agent), fs::remove_dir(&host.work_dir));
    Ok(paths)
}

/// Moves a directory into `target`, and returns its path. One on a filesystem of its own stays where it is.
fn set_aside(path: &Path, target: &Path) -> PathBuf {
    let moved = target.join(path.file_name().unwrap_or_default());
    let result = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(target)
        .and_then(|()| fs::rename(path, &moved));
    if result.is_ok() { moved } else { path.to_owned() }
}

fn delete_entry(path: &Path) -> std::io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(_) => Ok(()),
        // An operator may have mounted a disk there.
        Ok(found) if found.is_dir() => clear(path).map(|()| drop(fs::remove_dir(path))),
        Ok(_) => fs::remove_file(path),
    }
}
