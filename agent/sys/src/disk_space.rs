//! Keeps a reserve of free disk space while downloads and archives are written.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;

use nix::sys::statvfs::fstatvfs;

/// So much stays free, and so many files can still be made, or a twentieth of what a small disk holds.
const SPARE_BYTES: u64 = 256 << 20;
const SPARE_FILES: u64 = 16 << 10;
const SPARE_SHARE: u64 = 20;
/// What a file takes at least.
pub const BLOCK_BYTES: usize = 4096;

/// What something may unpack to, by its size: a bomb ends here.
pub fn unpacked_max(packed_bytes: u64) -> u64 {
    const LEAST: u64 = 1 << 30;
    const TIMES: u64 = 200;
    const MOST: u64 = 64 << 30;
    packed_bytes.saturating_mul(TIMES).saturating_add(LEAST).min(MOST)
}

/// So many bytes or a new file are about to go where `place` is. An error if hardly any room is left.
///
/// The disk itself is asked each time, which costs little beside writing: it knows what all others write, too.
pub fn take(bytes: usize, place: impl AsFd) -> io::Result<()> {
    let disk = fstatvfs(place)?;
    let fits = |more: u64, free: u64, all: u64, spare: u64| {
        free >= more.saturating_add(spare.min(all / SPARE_SHARE))
    };
    let [free, all] = [disk.blocks_available(), disk.blocks()].map(|it| it * disk.fragment_size());
    // Some file systems do not count their files.
    let has_files = disk.files() == 0 || fits(1, disk.files_available(), disk.files(), SPARE_FILES);
    if has_files && fits(bytes as u64, free, all, SPARE_BYTES) {
        return Ok(());
    }
    let why = "not enough free disk space";
    Err(io::Error::new(io::ErrorKind::StorageFull, why))
}

/// A file that is written to as long as there is room, and as long as it has a name: nobody waits for one that was removed.
#[derive(Debug)]
pub struct SpaceCheckedWriter<'a>(pub &'a File);

impl Write for SpaceCheckedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.metadata()?.nlink() == 0 {
            return Err(io::Error::other("the file was removed"));
        }
        take(bytes.len(), self.0)?;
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
    fn many_write_at_once() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let write = || (0..10_000).try_for_each(|_| take(1 << 20, file.as_file()));
        std::thread::scope(|scope| {
            let all = [(); 8].map(|()| scope.spawn(write));
            for one in all {
                one.join().expect("no panic").expect("there is room");
            }
        });
        take(usize::MAX, file.as_file()).expect_err("no disk is so large");
    }

    #[test]
    fn what_was_removed_is_not_written_to() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let (file, path) = file.into_parts();
        SpaceCheckedWriter(&file).write_all(b"wanted").expect("written");
        path.close().expect("removed");
        SpaceCheckedWriter(&file).write_all(b"unwanted").expect_err("it was removed");
        assert_eq!(file.metadata().expect("known").len(), 6);
    }
}
