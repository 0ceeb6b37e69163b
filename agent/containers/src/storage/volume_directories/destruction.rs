//! Removes the directory of a destroyed volume. That of the built-in scheduler becomes a kept copy.

use std::fs;
use std::io::{self, ErrorKind};

use agent_model::volume::{DiskSource, Volume};
use agent_sys::file::optional;
use task_preparation::kept::{copy_id, kept_as};
use tokio::sync::Notify;

use super::VolumeDirectories;
use super::disk::Disk;
use crate::storage::kept_copies::Origin;
use crate::storage::volume_content::is_empty;

impl VolumeDirectories {
    /// Returns what is notified when a disk has a new kept copy.
    pub fn new_copies(&self) -> &Notify {
        &self.new_copies
    }

    /// Returns whether only the agent can write to the `volumes` directory of a disk. It waits for that disk.
    pub fn is_own_disk(&self, disk: &DiskSource) -> bool {
        self.open(disk).is_ok()
    }

    /// Takes the data of a generation of a volume out of its place.
    pub(super) fn destroy(&self, disk: &Disk, volume: &Volume, since: u64) -> io::Result<()> {
        let directory = disk.path_of(volume);
        // On the work directory's disk, the data arrives and leaves in one rename, so a marked volume has all or nothing.
        let is_complete = !self.is_marked(volume, since)?;
        let has_data = optional(is_empty(&directory))?
            .is_some_and(|is_empty| is_complete || !is_empty && volume.disk.is_work_dirs());
        let record = self.load_record(volume)?.record;
        let Some(id) = kept_as(&volume.id, record.as_ref()).filter(|_| has_data) else {
            return disk.move_to_trash(&directory);
        };
        let origin = Origin { id, is_intact: true, is_destroyed: true, ..Origin::of(volume) };
        let merges = fs::read(self.merge_record(volume)).ok();
        match disk.keep(volume, &copy_id(&volume.id), |kept| origin.write(kept, merges.as_deref()))
        {
            // The request may be what frees this disk.
            Err(error)
                if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::CrossesDevices) =>
            {
                tracing::warn!(?volume, %error, "cannot keep a copy of a destroyed volume; deleting it");
                disk.move_to_trash(&directory)
            }
            kept => kept.inspect(|()| self.new_copies.notify_one()),
        }
    }
}
