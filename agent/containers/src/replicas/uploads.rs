//! Keeps a replica's writable copy of uploaded files as one of its anonymous volumes.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use task_secrets::rpc::Entry;

use super::Replicas;
use super::record::directory_name;
use crate::storage::merge::{Skipped, Upload, merge};
use crate::storage::tree;

/// The name of a single file in its volume.
const FILE_NAME: &str = "file";

impl Replicas {
    /// Merges the result of [`tree::restrict`] into the volume at `path`, one of the container's `mounts`. Returns what to
    /// mount, and the paths in the container whose edits were not applied.
    ///
    /// Scratch has no volume, nor has a read-only upload that never had one.
    pub(crate) fn upload(
        &self,
        container_id: &str,
        (path, mounts): (&Path, &[&Path]),
        mut entries: Vec<Entry>,
        is_writable: bool,
    ) -> io::Result<Option<(PathBuf, Vec<Skipped>)>> {
        let is_kept = path.is_absolute() && (is_writable || self.has_volume(container_id, path));
        let record = self.used_by(container_id).filter(|it| is_kept && !it.is_scratch(path));
        let Some(mut record) = record else { return Ok(None) };
        let (volumes, name) = (self.create_volumes_directory(&record)?, directory_name(path));
        let (directory, mut source) = (volumes.join(&name), volumes.join(&name));
        let is_file = entries.first().is_some_and(|root| !tree::is_directory(root));
        if is_file {
            let (uid, gid) = (entries[0].uid, entries[0].gid);
            FILE_NAME.clone_into(&mut entries[0].path);
            entries.insert(0, Entry { mode: 0o755, uid, gid, ..Entry::default() });
            source.push(FILE_NAME);
        }
        record.note_mount_points(mounts.iter().copied(), path);
        // Deployed edits are no data, so they must not hide any.
        record.launch.status.has_data = record.has_data(&volumes);
        self.store(&record)?;
        // An import or an earlier container may have left a symlink.
        if fs::symlink_metadata(&directory).is_ok_and(|it| !it.is_dir()) {
            return Err(io::Error::other("its data is not a directory"));
        }
        fs::create_dir_all(&directory)?;
        let skipped = merge(
            (&directory, &File::open(&directory)?),
            (&self.merge_record(&record), Some(&name)),
            Upload { entries: &entries, ..Upload::default() },
        )?;
        if is_file && !fs::symlink_metadata(&source)?.is_file() {
            return Err(io::Error::other("its data is not a file"));
        }
        record.baselines.insert(name, record.checksum(&directory)?);
        self.store(&record)?;
        let shown = |inner: &String| if is_file { path.to_owned() } else { path.join(inner) };
        let shown = |it: &Skipped| Skipped { path: shown(&it.path).display().to_string(), ..*it };
        Ok(Some((source, skipped.iter().map(shown).collect())))
    }
}
