//! Keeps tasks, backups and moves away from a copy of a volume whose data has not arrived, or has left.
//!
//! The masters destroy such a copy. After a restore of their journal, however, they cannot tell it from a complete one.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use agent_model::volume::{DiskSource, Volume};

use super::{VolumeDirectories, lock};
use crate::storage::volume_content::is_empty;
use crate::storage::volume_paths::{DiskPath, VolumePath};

/// The directory, beside the volumes, in which `NAME/data/ID` waits for its installation.
pub const ARRIVALS: &str = ".arrivals";
/// The directory of an arrival with an entry for each volume that is being overwritten.
pub const INCOMPLETE: &str = "incomplete";
/// The directory of an arrival with a file for each volume, which contains its role.
pub const ARRIVAL_ROLES: &str = "roles";

impl VolumeDirectories {
    /// Fails if a move or a restore has left a volume without its data.
    pub fn check_data(&self, volume: &Volume) -> io::Result<()> {
        let lacks_data =
            lock(&self.volume_list).existing.get(volume).is_some_and(|it| it.lacks_data);
        // On the work directory's disk, the data arrives and leaves in one rename.
        let directory = volume.directory(&self.work_dir);
        if !lacks_data || volume.disk.is_work_dirs() && is_empty(&directory).is_ok_and(|it| !it) {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "an unfinished move or restore has left volume {} without its data on this host; restore, import or wipe it",
            volume.id
        )))
    }

    /// Records durably whether a volume lacks its data. The record ends with the volume.
    pub fn set_lacks_data(&self, volume: &Volume, lacks_data: bool) {
        let work = self.state_of(&volume.disk);
        let _done = lock(&work.done);
        let mut existing = self.existing(&volume.disk);
        if let Some(tracked) = existing.get_mut(volume) {
            tracked.lacks_data = lacks_data;
            self.record(&volume.disk, existing);
        }
    }

    /// Returns whether a move or a restore has data for a volume.
    pub(super) fn is_expected(&self, volume: &Volume) -> bool {
        let has_role = |path: &Path| fs::read_to_string(path).is_ok_and(|it| it == volume.role);
        self.any_arrival(ARRIVAL_ROLES, volume, has_role)
    }

    /// Tests the entries that the arrivals would have for a volume in their directory `part`.
    pub(super) fn any_arrival(
        &self,
        part: &str,
        volume: &Volume,
        test: impl Fn(&Path) -> bool,
    ) -> bool {
        let arrivals = DiskSource::Shared(PathBuf::new()).volumes(&self.work_dir).join(ARRIVALS);
        let mut all = fs::read_dir(arrivals).into_iter().flatten().flatten();
        all.any(|it| test(&it.path().join(part).join(&volume.id)))
    }
}
