//! Moves the copies of destroyed volumes from PATH and MOUNT disks to the work directory, so that those disks are free again.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use agent_containers::storage::kept_copies::{self, REPLACED};
use agent_containers::storage::volume_paths::DiskPath;
use agent_model::volume::DiskSource;
use agent_sys::remove::remove;

use super::host::Host;
use super::rsync::Pass;
use super::{changes, rsync};

/// The directory in which a copy waits until it is complete.
const COLLECTED: &str = ".collected";

/// The disks that a thread is working on. An unresponsive one blocks only that thread.
#[derive(Debug, Default)]
pub(super) struct Collector(Arc<Mutex<BTreeSet<DiskSource>>>);

impl Collector {
    /// Starts to empty each disk in the background. A copy that does not fit stays there until it does, or expires.
    pub(super) fn start(&self, host: &Arc<Host>) {
        let disks: BTreeSet<DiskSource> =
            host.data.read().state.total.iter().filter_map(|it| DiskSource::of(it)).collect();
        for disk in disks.into_iter().filter(|disk| !disk.is_work_dirs()) {
            if !self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(disk.clone()) {
                continue;
            }
            let (host, busy) = (host.clone(), self.0.clone());
            tokio::task::spawn_blocking(move || {
                let parent = disk.volumes(&host.work_dir).join(REPLACED);
                // The root of a disk that was imported from Mesos belongs to its volume's user.
                let is_own = parent != host.path(REPLACED)
                    && parent.exists()
                    && host.directories.is_own_disk(&disk);
                for entry in
                    is_own.then(|| fs::read_dir(parent).ok()).flatten().into_iter().flatten()
                {
                    if let Err(error) = entry.and_then(|kept| collect(&host, &kept.path())) {
                        tracing::warn!(?disk, %error, "cannot move a kept copy to the work directory");
                    }
                }
                busy.lock().unwrap_or_else(PoisonError::into_inner).remove(&disk);
            });
        }
    }
}

fn collect(host: &Host, kept: &Path) -> io::Result<()> {
    if kept_copies::has_expired(kept) {
        return remove(kept);
    }
    // The record is written first, and the data follows in one rename.
    if !fs::read_dir(kept)?.flatten().any(|entry| entry.path().is_dir()) {
        return Ok(());
    }
    let id = kept.file_name().unwrap_or_default().to_string_lossy();
    let staged = host.create(COLLECTED)?.join(&*id);
    let copy = || {
        host.check_space(changes::bytes(kept)?)?;
        rsync::copy(kept, &staged, Pass::FINAL, &mut || Ok(()))?;
        durable_file::sync_filesystem(&staged)?;
        let target = kept_copies::vacate(&host.create(REPLACED)?, &id)?;
        fs::rename(&staged, &target)?;
        durable_file::sync_parent(&target)
    };
    copy().inspect_err(|_| drop(remove(&staged)))?;
    host.directories.new_copies().notify_one();
    remove(kept)
}
