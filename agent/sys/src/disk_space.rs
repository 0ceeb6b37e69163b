//! Allocates disk space, and keeps a reserve of it while downloads and archives are written.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;

use nix::sys::statvfs::fstatvfs;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

/// The reserve of bytes and inodes, capped at a twentieth of a small disk.
const RESERVE_BYTES: u64 = 256 << 20;
const RESERVE_FILES: u64 = 16 << 10;
const RESERVE_DIVISOR: u64 = 20;
/// The minimum space that a file uses.
pub const BLOCK_BYTES: usize = 4096;

/// Returns the maximum extracted size for a compressed size, as a defence against decompression bombs.
pub fn extracted_max(compressed_bytes: u64) -> u64 {
    const BASE_BYTES: u64 = 1 << 30;
    const RATIO_MAX: u64 = 200;
    const BYTES_MAX: u64 = 64 << 30;
    compressed_bytes.saturating_mul(RATIO_MAX).saturating_add(BASE_BYTES).min(BYTES_MAX)
}

/// Fails if writing `bytes` or a new file to the filesystem of `place` would cut into the reserve.
///
/// The filesystem is queried each time. That is cheap compared with writing, and accounts for other writers.
pub fn check(bytes: usize, file: impl AsFd) -> io::Result<()> {
    let disk = fstatvfs(file)?;
    let fits = |more: u64, free: u64, all: u64, reserve: u64| {
        free >= more.saturating_add(reserve.min(all / RESERVE_DIVISOR))
    };
    let [free, all] = [disk.blocks_available(), disk.blocks()].map(|it| it * disk.fragment_size());
    // Some filesystems do not count inodes.
    let has_files =
        disk.files() == 0 || fits(1, disk.files_available(), disk.files(), RESERVE_FILES);
    if has_files && fits(bytes as u64, free, all, RESERVE_BYTES) {
        return Ok(());
    }
    let why = "not enough free disk space";
    Err(io::Error::new(io::ErrorKind::StorageFull, why))
}

/// Allocates the first `bytes` of a file, if its filesystem supports that.
pub fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    match fallocate(file, FallocateFlags::empty(), 0, bytes) {
        Err(Errno::OPNOTSUPP) => Ok(()),
        result => Ok(result?),
    }
}

/// A writer that fails if the disk reserve is reached, or if the file was unlinked and so is no longer needed.
#[derive(Debug)]
pub struct SpaceCheckedWriter<'a>(pub &'a File);

impl Write for SpaceCheckedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.metadata()?.nlink() == 0 {
            return Err(io::Error::other("the file was removed"));
        }
        check(bytes.len(), self.0)?;
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_checks_do_not_accumulate() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let write = || (0..10_000).try_for_each(|_| check(1 << 20, file.as_file()));
        std::thread::scope(|scope| {
            let all = [(); 8].map(|()| scope.spawn(write));
            for one in all {
                one.join().expect("no panic").expect("there is space");
            }
        });
        check(usize::MAX, file.as_file()).expect_err("no disk is so large");
    }

    #[test]
    fn writes_to_an_unlinked_file_fail() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let (file, path) = file.into_parts();
        SpaceCheckedWriter(&file).write_all(b"wanted").expect("written");
        path.close().expect("removed");
        SpaceCheckedWriter(&file).write_all(b"unwanted").expect_err("it was removed");
        assert_eq!(file.metadata().expect("known").len(), 6);
    }
}
