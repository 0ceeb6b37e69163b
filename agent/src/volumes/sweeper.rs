//! Lists and expires the kept copies on PATH and MOUNT disks, prunes skeletons, and checks each disk for a shortage that they
//! can relieve.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use agent_containers::storage::kept_copies::REPLACED;
use agent_containers::storage::volume_paths::DiskPath;
use agent_model::volume::DiskSource;

use super::host::Host;
use super::kept::lock;
use super::skeleton;

/// The disks that a thread is working on. An unresponsive one blocks only that thread.
#[derive(Debug, Default)]
pub(super) struct Sweeper(Arc<Mutex<BTreeSet<DiskSource>>>);

impl Sweeper {
    /// Starts a pass over each disk in the background.
    pub(super) fn start(&self, host: &Arc<Host>) {
        let mut disks: BTreeSet<DiskSource> =
            host.data.read().state.total.iter().filter_map(|it| DiskSource::of(it)).collect();
        disks.insert(DiskSource::Shared(PathBuf::new()));
        for disk in disks.into_iter().filter(|disk| lock(&self.0).insert(disk.clone())) {
            let (host, busy) = (host.clone(), self.0.clone());
            tokio::task::spawn_blocking(move || {
                let parent = disk.volumes(&host.work_dir).join(REPLACED);
                if parent == host.path(REPLACED) {
                    skeleton::prune(&host);
                }
                // The root of a disk that was imported from Mesos belongs to its volume's user.
                let is_own = || host.directories.is_own_disk(&disk);
                if parent == host.path(REPLACED) || host.kept.scan(&parent, is_own) {
                    host.kept.relieve(&parent, || host.is_short(&parent));
                    host.kept.measure(&parent);
                }
                lock(&busy).remove(&disk);
            });
        }
    }
}
