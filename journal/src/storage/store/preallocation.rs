//! Reserves disk space inside the tail file, where no other user of the disk can take it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};

use super::tail::TAIL;
use crate::storage::space::DiskSpace;

const RESERVE_BYTES: u64 = 64 << 20;
const RESERVE_DIVISOR: u64 = 16;

/// Allocates disk space for the next entries of the journal in `dir`, so that it still commits when another program has
/// filled the disk. Call it periodically. It blocks, and fails if the filesystem lacks the space or `fallocate`.
pub fn preallocate(dir: &Path) -> io::Result<()> {
    let (path, reserve) =
        (dir.join(TAIL), RESERVE_BYTES.min(DiskSpace::of(dir)?.total / RESERVE_DIVISOR));
    let tail = fs::metadata(&path)?;
    if tail.blocks() * 512 < tail.len() + reserve / 2 {
        // The length and the content stay the same, so neither redb nor a copy sees the reserve.
        let file = File::options().write(true).open(path)?;
        fallocate(&file, FallocateFlags::KEEP_SIZE, 0, tail.len() + reserve)?;
    }
    Ok(())
}
