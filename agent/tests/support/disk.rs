//! Mounts small filesystems for disk space tests.

use std::fs;
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statvfs::statvfs;
use protocol::v1;

use super::{poll, task};

/// A small disk, in memory.
pub(crate) struct Disk(pub(crate) tempfile::TempDir);

impl Disk {
    pub(crate) fn mount(options: &str) -> Self {
        let place = tempfile::tempdir().expect("a temporary directory");
        let kind = Some("tmpfs");
        mount(kind, place.path(), kind, MsFlags::empty(), Some(options)).expect("mounted");
        Self(place)
    }

    /// Waits until it takes no more bytes, or no more files.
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

/// A task that asks for so many megabytes of the disk.
pub(crate) fn sized(id: &str, disk: f64, script: &str) -> v1::TaskInfo {
    let mut task = task(id, script);
    task.resources.push(v1::Resource::scalar("disk", disk));
    task
}

/// The names in a task's sandbox.
pub(crate) fn files(sandbox: &Path) -> Vec<String> {
    let entries = fs::read_dir(sandbox).into_iter().flatten().flatten();
    let mut names: Vec<_> =
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}
