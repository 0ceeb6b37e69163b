//! Measures the disk usage of a directory tree.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use nix::sys::statvfs::{Statvfs, statvfs};

use crate::walk;

/// The unit of `st_blocks`, regardless of the filesystem's block size.
pub const BLOCK: u64 = 512;

/// Inodes are scarce if fewer than one in this many are free.
const SCARCITY_DIVISOR: u64 = 10;

/// The result of a scan.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct DiskUsage {
    pub bytes: u64,
    /// False if directories are nested too deeply to be scanned.
    pub is_complete: bool,
}

/// Returns the share of a disk's size that each inode stands for, if its inodes are scarce.
pub fn scarce_inode_bytes(disk: &Statvfs) -> Option<u64> {
    let is_scarce = disk.files_available() < disk.files() / SCARCITY_DIVISOR;
    is_scarce.then(|| disk.blocks().saturating_mul(disk.fragment_size()) / disk.files())
}

/// Measures a directory. Files that are removed meanwhile do not count.
///
/// With `counts_inodes`, each file counts for at least its share of the disk while inodes are scarce.
pub fn measure(directory: &Path, counts_inodes: bool) -> io::Result<DiskUsage> {
    // Hard links count once.
    let (mut bytes, mut seen) = (0, BTreeSet::new());
    let min = if counts_inodes { scarce_inode_bytes(&statvfs(directory)?).unwrap_or(0) } else { 0 };
    let is_complete = walk::walk(directory, |_, _, stat| {
        if stat.st_nlink <= 1 || seen.insert((stat.st_dev, stat.st_ino)) {
            bytes += (u64::try_from(stat.st_blocks).unwrap_or(0) * BLOCK).max(min);
        }
    })?;
    Ok(DiskUsage { bytes, is_complete })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::walk::DEPTH_MAX;

    const MEBIBYTE: u64 = 1 << 20;

    /// Checks the size in whole megabytes; the directories themselves use less than one.
    fn check(directory: &Path, megabytes: u64) {
        let measured = measure(directory, false).expect("measured");
        assert_eq!((measured.bytes / MEBIBYTE, measured.is_complete), (megabytes, true));
    }

    #[test]
    fn files_count_once_and_links_not_at_all() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let inner = directory.path().join("a/b");
        fs::create_dir_all(&inner).expect("created");
        check(directory.path(), 0);
        let file = inner.join("file");
        fs::write(&file, vec![1; 3 * MEBIBYTE as usize]).expect("written");
        fs::hard_link(&file, directory.path().join("again")).expect("linked");
        symlink("/usr", directory.path().join("elsewhere")).expect("linked");
        check(directory.path(), 3);
        let sparse = fs::File::create(inner.join("sparse")).expect("created");
        sparse.set_len(100 * MEBIBYTE).expect("grown");
        check(directory.path(), 3);
    }

    #[test]
    fn excessive_depth_is_reported() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let depth = DEPTH_MAX as usize;
        let deep = directory.path().join(vec!["d"; depth].join("/"));
        fs::create_dir_all(deep).expect("created");
        assert!(measure(directory.path(), false).expect("measured").is_complete);
        let deeper = directory.path().join(vec!["d"; depth + 1].join("/"));
        fs::create_dir_all(deeper).expect("created");
        assert!(!measure(directory.path(), false).expect("measured").is_complete);
        assert!(measure(&directory.path().join("none"), true).is_err());
    }
}
