//! The writes that need renameat2(2) or syncfs(2).

use std::fs::{self, File};
use std::io;
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with, syncfs};
use rustix::io::Errno;

use crate::steps::{Durability, overwrite, sync_parent};
use crate::writer::Writer;

/// Creates a file durably, unless it exists. On a filesystem without `RENAME_NOREPLACE` it replaces the file.
pub fn create_once(path: &Path, content: &[u8]) -> io::Result<()> {
    let draft = Writer::durable().concurrent().write_draft(path, content)?;
    match renameat_with(CWD, &draft, CWD, path, RenameFlags::NOREPLACE) {
        Ok(()) => {}
        Err(Errno::EXIST) => fs::remove_file(&draft)?,
        Err(_) => fs::rename(&draft, path)?,
    }
    sync_parent(path)
}

/// Replaces a file durably, and keeps the old one's space at `spare` for the next write, when the disk may be full.
pub fn replace_with_spare(path: &Path, spare: &Path, content: &[u8]) -> io::Result<()> {
    overwrite(spare, content, Durability::Consistent)?;
    if !exchange(spare, path)? {
        // Without a spare, the next write only needs free space.
        let _ = overwrite(spare, content, Durability::Volatile);
    }
    sync_parent(path)
}

/// Swaps a synced file with the one at `path`, which is durable after [`sync_parent`]. Returns false if it only renamed `spare`,
/// because `path` did not exist or the filesystem lacks `RENAME_EXCHANGE`.
pub fn exchange(spare: &Path, path: &Path) -> io::Result<bool> {
    match renameat_with(CWD, spare, CWD, path, RenameFlags::EXCHANGE) {
        Ok(()) => Ok(true),
        Err(_) => fs::rename(spare, path).map(|()| false),
    }
}

/// Syncs a complete directory tree, and renames it to `path`.
pub fn publish_tree(draft: &Path, path: &Path, durability: Durability) -> io::Result<()> {
    if durability != Durability::Volatile {
        sync_filesystem(draft)?;
    }
    fs::rename(draft, path)?;
    durability.sync_name(path)
}

/// Writes everything on the filesystem of `path` to its disk.
pub fn sync_filesystem(path: &Path) -> io::Result<()> {
    Ok(syncfs(File::open(path)?)?)
}
