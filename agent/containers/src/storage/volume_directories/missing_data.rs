//! Keeps tasks, backups and moves away from a copy of a volume whose data has not arrived, or has left.
//!
//! The masters destroy such a copy. After a restore of their journal, however, they cannot tell it from a complete one.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use agent_model::volume::{DiskSource, Volume};
use agent_sys::file::optional;

use super::{VolumeDirectories, check_mounted, generation_of, lock};
use crate::storage::volume_content::is_empty;
use crate::storage::volume_paths::{DiskPath, VolumePath};

/// The directory, beside the volumes, in which `NAME/data/ID` waits for its installation.
pub const ARRIVALS: &str = ".arrivals";
/// The directory of an arrival with an entry for each volume that is being overwritten.
pub const INCOMPLETE: &str = "incomplete";
/// The directory of an arrival with a file for each volume, which contains its role.
pub const ARRIVAL_ROLES: &str = "roles";
/// The directory with a symlink for each volume that lacks its data, whose target is the volume's generation. The marks are
/// not part of the volume list, because that is deleted when it cannot be written.
const MARKS: &str = "meta/missing-data";

impl VolumeDirectories {
    /// Fails if the directory that a volume had has disappeared. It is not created again, so that it can be put back.
    pub fn check_present(&self, volume: &Volume) -> io::Result<()> {
        let (since, directory) = (self.generation(volume), volume.directory(&self.work_dir));
        let tracked = lock(&self.volume_list).existing.get(volume).cloned();
        let has_existed = tracked.is_some_and(|it| it.disk.is_some() && it.since == since);
        if !has_existed || directory.exists() || self.is_marked(volume, since)? {
            return Ok(());
        }
        check_mounted(&volume.disk, &self.work_dir)?;
        Err(io::Error::other(format!(
            "the volume's directory is missing, or its disk is not mounted; put it back, run `mesolith service restore`, \
             or start empty after `mkdir -p '{}'` on this host",
            directory.display()
        )))
    }

    /// Fails if a volume has lost its directory, or a move or a restore has left it without its data.
    pub fn check_data(&self, volume: &Volume) -> io::Result<()> {
        self.check_present(volume)?;
        let lacks_data = self.is_marked(volume, self.generation(volume))?;
        // On the work directory's disk, the data arrives and leaves in one rename.
        let directory = volume.directory(&self.work_dir);
        if !lacks_data || volume.disk.is_work_dirs() && is_empty(&directory).is_ok_and(|it| !it) {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "an unfinished move or restore has left volume {} without its data on this host; restore, import or destroy it",
            volume.id
        )))
    }

    /// Records durably whether a volume lacks its data. The record ends with the volume.
    pub fn set_lacks_data(&self, volume: &Volume, lacks_data: bool) -> io::Result<()> {
        let work = self.state_of(&volume.disk);
        let _done = lock(&work.done);
        let since = self.generation(volume);
        if lacks_data { self.mark(volume, since) } else { self.unmark(volume, since) }
    }

    /// Returns whether an arrival names a volume that may not have been created, and hence marked, yet.
    pub fn needs_roles_of(&self, arrival: &Path) -> bool {
        let Some(desired) = lock(&self.desired).clone() else { return true };
        desired.iter().any(|(volume, since)| {
            let tracked = lock(&self.volume_list).existing.get(volume).cloned();
            tracked.is_none_or(|it| it.disk.is_none() || ![0, it.since].contains(since))
                && has_role(&arrival.join(ARRIVAL_ROLES).join(&volume.id), volume)
        })
    }

    /// Returns a volume's generation, or 0 if it is unknown.
    fn generation(&self, volume: &Volume) -> u64 {
        let desired = lock(&self.desired).as_ref().and_then(|all| all.get(volume).copied());
        let tracked = || lock(&self.volume_list).existing.get(volume).map(|it| it.since);
        desired.filter(|since| *since != 0).or_else(tracked).unwrap_or(0)
    }

    fn mark_of(&self, volume: &Volume) -> PathBuf {
        self.work_dir.join(MARKS).join(volume.place())
    }

    /// Returns whether a volume has a mark that is not known to be of another generation.
    pub(super) fn is_marked(&self, volume: &Volume, since: u64) -> io::Result<bool> {
        let Some(target) = optional(fs::read_link(self.mark_of(volume)))? else { return Ok(false) };
        let marked = target.to_str().and_then(|it| it.parse().ok()).unwrap_or(0);
        Ok(since == 0 || [0, since].contains(&marked))
    }

    pub(super) fn mark(&self, volume: &Volume, since: u64) -> io::Result<()> {
        let path = self.mark_of(volume);
        let mark = || {
            if !self.is_marked(volume, since)? {
                path.parent().map_or(Ok(()), fs::create_dir_all)?;
                optional(fs::remove_file(&path))?;
                symlink(since.to_string(), &path)?;
            }
            self.sync_parents(&path)
        };
        mark().map_err(|error| {
            let text = format!("cannot record that volume {} lacks its data: {error}", volume.id);
            io::Error::new(error.kind(), text)
        })
    }

    pub(super) fn unmark(&self, volume: &Volume, since: u64) -> io::Result<()> {
        if !self.is_marked(volume, since)? {
            return Ok(());
        }
        let path = self.mark_of(volume);
        fs::remove_file(&path).and_then(|()| self.sync_parents(&path))
    }

    fn sync_parents(&self, mark: &Path) -> io::Result<()> {
        let mut parents = mark.ancestors().skip(1).take_while(|it| *it != self.work_dir);
        parents.try_for_each(durable_file::sync_directory)
    }

    /// Returns whether a volume may continue on another disk: a restore has its data, or an operator has created its directory.
    pub(super) fn may_change_disk(&self, volume: &Volume, directory: &Path) -> bool {
        self.is_expected(volume)
            || generation_of(directory).is_none() && is_empty(directory).is_ok_and(|it| it)
    }

    /// Returns whether a move or a restore has data for a volume.
    pub(super) fn is_expected(&self, volume: &Volume) -> bool {
        self.any_arrival(ARRIVAL_ROLES, volume, |path| has_role(path, volume))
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

fn has_role(file: &Path, volume: &Volume) -> bool {
    fs::read_to_string(file).is_ok_and(|role| role == volume.role)
}
