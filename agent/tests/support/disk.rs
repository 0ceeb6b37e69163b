//! Mounts small filesystems for disk space tests.

use std::fs;
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statvfs::statvfs;
use protocol::v1;

use super::{poll, task};

/// A small tmpfs.
pub(crate) struct Disk(pub(crate) tempfile::TempDir);

impl Disk {
    pub(crate) fn mount(options: &str) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let kind = Some("tmpfs");
        mount(kind, directory.path(), kind, MsFlags::empty(), Some(options)).expect("mounted");
        Self(directory)
    }

    /// Waits until the disk is out of blocks or inodes.
    pub(crate) fn wait_full(&self) {
        poll("a full disk", || {
            let disk = statvfs(self.0.path()).expect("a disk");
            (disk.blocks_available() == 0 || disk.files_available() == 0).then_some(())
        });
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(self.0.path(), MntFlags::MNT_DETACH);
    }
}

/// Builds a task that requests `disk` megabytes.
pub(crate) fn sized(id: &str, disk: f64, script: &str) -> v1::TaskInfo {
    let mut task = task(id, script);
    task.resources.push(v1::Resource::scalar("disk", disk));
    task
}

/// Lists a directory, sorted by name.
pub(crate) fn files(sandbox: &Path) -> Vec<String> {
    let entries = fs::read_dir(sandbox).into_iter().flatten().flatten();
    let mut names: Vec<_> =
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}
