//! Measures the disk usage of a directory tree.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use nix::sys::statvfs::statvfs;

use crate::walk;

/// Bytes of a block in which the kernel counts, whatever the file system's own are.
pub const BLOCK: u64 = 512;

/// One of so many files has to be free.
const SPARE_SHARE: u64 = 10;

/// What was found.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct DiskUsage {
    pub bytes: u64,
    /// Whether all of it was looked at: unset if directories are nested too deeply.
    pub is_whole: bool,
}

/// What each file counts for at least: its share of a disk that can hold hardly any more files, and nothing otherwise.
fn least_bytes(directory: &Path) -> io::Result<u64> {
    let disk = statvfs(directory)?;
    let is_short = disk.files_available() < disk.files() / SPARE_SHARE;
    let share = disk.blocks() * disk.fragment_size() / disk.files().max(1);
    Ok(if is_short { share } else { 0 })
}

/// Measures a directory. What goes away meanwhile does not count.
pub fn measure(directory: &Path) -> io::Result<DiskUsage> {
    // Files with several names count once.
    let (mut bytes, mut seen) = (0, BTreeSet::new());
    let least = least_bytes(directory)?;
    let is_whole = walk::walk(directory, |_, _, stat| {
        if stat.st_nlink <= 1 || seen.insert((stat.st_dev, stat.st_ino)) {
            bytes += (u64::try_from(stat.st_blocks).unwrap_or(0) * BLOCK).max(least);
        }
    })?;
    Ok(DiskUsage { bytes, is_whole })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::walk::DEPTH_MAX;

    const MEBIBYTE: u64 = 1 << 20;

    /// Whole megabytes of a directory; what directories take themselves is less than one.
    fn check(directory: &Path, megabytes: u64) {
        let measured = measure(directory).expect("measured");
        assert_eq!((measured.bytes / MEBIBYTE, measured.is_whole), (megabytes, true));
    }

    #[test]
    fn files_count_once_and_links_not_at_all() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let inner = directory.path().join("a/b");
        fs::create_dir_all(&inner).expect("made");
        check(directory.path(), 0);
        let file = inner.join("file");
        fs::write(&file, vec![1; 3 * MEBIBYTE as usize]).expect("written");
        fs::hard_link(&file, directory.path().join("again")).expect("linked");
        symlink("/usr", directory.path().join("elsewhere")).expect("linked");
        check(directory.path(), 3);
        let sparse = fs::File::create(inner.join("sparse")).expect("made");
        sparse.set_len(100 * MEBIBYTE).expect("grown");
        check(directory.path(), 3);
    }

    #[test]
    fn what_is_too_deep_is_told() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let depth = DEPTH_MAX as usize;
        let deep = directory.path().join(vec!["d"; depth].join("/"));
        fs::create_dir_all(deep).expect("made");
        assert!(measure(directory.path()).expect("measured").is_whole);
        let deeper = directory.path().join(vec!["d"; depth + 1].join("/"));
        fs::create_dir_all(deeper).expect("made");
        assert!(!measure(directory.path()).expect("measured").is_whole);
        assert!(measure(&directory.path().join("none")).is_err());
    }
}
