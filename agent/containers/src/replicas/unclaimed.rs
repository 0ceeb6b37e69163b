//! Finds the data of deleted replicas that the scheduler does not know, because it was written during a partition or just
//! before a power failure.

use std::fs;
use std::path::{Path, PathBuf};

use agent_model::volume::{DiskSource, ROLES, Volume};
use task_preparation::replica::{Unclaimed, is_anonymous};

use super::{Replicas, lock};
use crate::storage::volume_directories::VolumeDirectories;
use crate::storage::volume_paths::VolumePath;

/// The maximum number of volumes in one report.
const VOLUMES_MAX: usize = 64;

fn names_in(directory: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok())
}

impl Replicas {
    /// Returns whether any replica is about to be deleted.
    pub fn has_released(&self) -> bool {
        lock(&self.records).values().any(|record| record.is_released)
    }

    /// Lists the anonymous volumes that belong neither to a replica nor to a persistent volume.
    pub fn unclaimed(&self, directories: &VolumeDirectories) -> Unclaimed {
        let roles = self.work_dir.join(ROLES);
        let all = names_in(&roles).flat_map(|role| {
            names_in(&roles.join(&role)).filter(|id| is_anonymous(id)).map(move |id| Volume {
                role: role.replace(' ', "/"),
                id,
                disk: DiskSource::Shared(PathBuf::new()),
            })
        });
        // Both owners delete the directory before they forget it, so it is checked last.
        let unclaimed = all.filter(|volume| {
            let is_kept = lock(&self.records).values().any(|it| it.launch.volume == volume.id);
            !is_kept && !directories.is_tracked(volume) && volume.directory(&self.work_dir).exists()
        });
        Unclaimed { volumes: unclaimed.take(VOLUMES_MAX).map(|it| (it.id, it.role)).collect() }
    }
}
