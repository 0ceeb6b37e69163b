//! Files that were deleted and are still open. They take their room, and are in no directory.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::sys::statfs::{OVERLAYFS_SUPER_MAGIC, statfs};

use super::descriptors;
use super::du::BLOCK;
use crate::shim::runtime_directory::RuntimeDirectory;

/// Bytes by device and inode.
pub(super) type Unlinked = BTreeMap<(u64, u64), u64>;

/// Those that these containers hold, and that were in one of these directories of the machine.
pub(super) fn find(containers: &[RuntimeDirectory], directories: &[PathBuf]) -> Unlinked {
    let is_ours = |path: &PathBuf| directories.iter().any(|directory| path.starts_with(directory));
    let mut found = Unlinked::new();
    for container in containers {
        let file_system = container.read_spec().ok().and_then(|spec| spec.file_system);
        let all = descriptors::of(container);
        for file in all.filter(|file| file.name.as_os_str().as_bytes().ends_with(b" (deleted)")) {
            // The standard streams were opened outside. Others' files are not touched: their disk may not answer.
            let outside = file_system.as_ref().and_then(|it| it.outside(&file.name));
            if (is_ours(&file.name) || outside.as_ref().is_some_and(is_ours))
                && let Ok(stat) = fs::metadata(&file.link)
                && stat.nlink() == 0
                && is_on_disk(&file.link, stat.dev(), directories)
            {
                found.insert((stat.dev(), stat.ino()), stat.blocks() * BLOCK);
            }
        }
    }
    found
}

/// In an image the name does not tell: it may be one of memory (`memfd_create(2)`), or lie in its `/dev`.
fn is_on_disk(file: &Path, device: u64, directories: &[PathBuf]) -> bool {
    directories.iter().any(|it| fs::metadata(it).is_ok_and(|it| it.dev() == device))
        || statfs(file).is_ok_and(|it| it.filesystem_type() == OVERLAYFS_SUPER_MAGIC)
}
