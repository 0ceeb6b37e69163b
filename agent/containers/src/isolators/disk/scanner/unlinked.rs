//! Finds deleted files that are still open and therefore still use disk space.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_shim::container::filesystem::FileSystem;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::du::BLOCK;
use nix::sys::statfs::{OVERLAYFS_SUPER_MAGIC, statfs};

use crate::isolators::descriptors::{self, Descriptor};

/// Bytes by device and inode.
pub(super) type Unlinked = BTreeMap<(u64, u64), u64>;

/// An open file whose name in `/proc` is marked as deleted.
pub(super) struct Deleted {
    open: Descriptor,
    /// Its host path, if it was opened in the container's mount namespace. The standard streams were not.
    outside: Option<PathBuf>,
}

/// Lists the deleted files that a container holds open, without accessing them: their disk may be unresponsive.
pub(super) fn held(container: &RuntimeDirectory, file_system: Option<&FileSystem>) -> Vec<Deleted> {
    let all = descriptors::of(container);
    all.filter(|open| open.name.as_os_str().as_bytes().ends_with(b" (deleted)"))
        .map(|open| Deleted { outside: file_system.and_then(|it| it.outside(&open.name)), open })
        .collect()
}

/// Returns the sizes of the files that were in one of these host directories.
pub(super) fn within<'a>(
    files: impl Iterator<Item = &'a Deleted>,
    directories: &[PathBuf],
) -> Unlinked {
    let is_ours = |path: &PathBuf| directories.iter().any(|directory| path.starts_with(directory));
    let ours =
        files.filter(|it| is_ours(&it.open.name) || it.outside.as_ref().is_some_and(is_ours));
    ours.filter_map(|Deleted { open, .. }| {
        let stat = fs::metadata(&open.link).ok()?;
        let counts = stat.nlink() == 0 && is_on_disk(&open.link, stat.dev(), directories);
        counts.then(|| ((stat.dev(), stat.ino()), stat.blocks() * BLOCK))
    })
    .collect()
}

/// Returns whether a file uses disk space. In an image, the name could also be a memfd or a file in `/dev`.
fn is_on_disk(file: &Path, device: u64, directories: &[PathBuf]) -> bool {
    directories.iter().any(|it| fs::metadata(it).is_ok_and(|it| it.dev() == device))
        || statfs(file).is_ok_and(|it| it.filesystem_type() == OVERLAYFS_SUPER_MAGIC)
}
