//! Disk space: how much is free, when it counts as low, and the reserve that allows pruning on a full disk.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;

use crate::storage::identity::private;
use crate::types::config::Config;

/// Empty marker file: this cluster prunes on low disk space by default.
pub(crate) const AUTO_PRUNE: &str = "auto-prune";
const RESERVE: &str = "reserve";
const MIB: u64 = 1 << 20;

/// The capacity of a filesystem, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskSpace {
    pub(crate) free: u64,
    pub(crate) total: u64,
}

impl DiskSpace {
    pub(crate) fn of(dir: &Path) -> io::Result<Self> {
        let stat = statvfs(dir)?;
        // Filesystems without a size limit report no blocks.
        let bytes = |blocks: u64| {
            if stat.f_blocks == 0 { u64::MAX } else { blocks.saturating_mul(stat.f_frsize) }
        };
        Ok(Self { free: bytes(stat.f_bavail), total: bytes(stat.f_blocks) })
    }

    /// Returns the free space below which history is pruned. The default leaves space for further snapshots.
    pub(crate) fn low_mark(self, config: &Config, snapshot_bytes: u64) -> u64 {
        let default = (1024 * MIB).max(4 * snapshot_bytes).min(self.total / 4);
        config.min_free_bytes.unwrap_or(default)
    }

    /// Returns the free space below which a warning is logged.
    pub(crate) fn warning_mark(self, low_mark: u64) -> u64 {
        low_mark.saturating_mul(2).max(self.total / 10)
    }

    /// Returns whether even a small write is likely to fail.
    pub(crate) fn is_full(self) -> bool {
        self.free < MIB / 16
    }

    /// Returns the size of the reserve.
    pub(crate) fn reserve_bytes(self, config: &Config) -> u64 {
        config.segment_bytes.clamp(MIB, 16 * MIB).min(self.total / 16)
    }
}

/// Returns the space that deleting `path` frees. Segments are sparse, so this is less than their length.
pub(crate) fn allocated_bytes(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |file| file.blocks() * 512)
}

/// Allocates the reserve unless it exists.
pub(crate) fn allocate_reserve(dir: &Path, bytes: u64) -> io::Result<()> {
    let path = dir.join(RESERVE);
    if allocated_bytes(&path) >= bytes || fs::metadata(&path).is_ok_and(|it| it.len() >= bytes) {
        return Ok(());
    }
    let mut file = private().truncate(false).open(path)?;
    // The length stays 0, so copies of the directory do not carry the reserve.
    match fallocate(&file, FallocateFlags::KEEP_SIZE, 0, bytes) {
        Err(Errno::OPNOTSUPP) => io::copy(&mut io::repeat(0xff).take(bytes), &mut file).map(drop),
        result => Ok(result?),
    }
}

/// Frees the reserve, if there is one.
pub(crate) fn release_reserve(dir: &Path) -> io::Result<()> {
    let path = dir.join(RESERVE);
    match fs::remove_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| durable_file::sync_parent(&path)),
    }
}

/// Creates the [`AUTO_PRUNE`] marker durably, unless it exists.
pub(crate) fn mark_auto_prune(dir: &Path) -> io::Result<()> {
    let path = dir.join(AUTO_PRUNE);
    if path.exists() {
        return Ok(());
    }
    private().truncate(false).open(&path)?;
    durable_file::sync_parent(&path)
}
