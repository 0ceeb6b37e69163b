//! Walks a directory tree that may change concurrently, without following symlinks or depending on path length.

use std::ffi::CStr;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

use nix::fcntl::{AT_FDCWD, AtFlags, OFlag, openat};
use nix::sys::stat::{FileStat, Mode, SFlag, fstat, fstatat};
use rustix::fs::Dir;

/// Levels of directories that are looked into: each takes an open file meanwhile.
pub(crate) const DEPTH_MAX: u32 = 500;

/// Shows the directory, as `.`, and each file below it by its name in the one that it is in, before what is in it. What
/// goes away meanwhile is left out. False if directories are nested too deeply for all to be shown.
pub fn walk(
    directory: &Path,
    mut show: impl FnMut(BorrowedFd<'_>, &CStr, &FileStat),
) -> io::Result<bool> {
    let top = openat(AT_FDCWD, directory, flags(), Mode::empty())?;
    show(top.as_fd(), c".", &fstat(&top)?);
    Ok(enter(&mut Dir::new(top)?, 0, &mut show))
}

pub fn is_directory(stat: &FileStat) -> bool {
    SFlag::from_bits_truncate(stat.st_mode & SFlag::S_IFMT.bits()) == SFlag::S_IFDIR
}

fn flags() -> OFlag {
    OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC | OFlag::O_RDONLY
}

fn enter(
    directory: &mut Dir,
    depth: u32,
    show: &mut impl FnMut(BorrowedFd<'_>, &CStr, &FileStat),
) -> bool {
    let mut is_whole = true;
    // one after the other: a directory can hold more names than memory
    while let Some(Ok(entry)) = directory.read() {
        let name = entry.file_name();
        let Ok(place) = directory.fd() else { return false };
        let stat = fstatat(place, name, AtFlags::AT_SYMLINK_NOFOLLOW);
        let Some(stat) = stat.ok().filter(|_| !matches!(name.to_bytes(), b"." | b"..")) else {
            continue;
        };
        show(place, name, &stat);
        if !is_directory(&stat) {
            continue;
        }
        if depth == DEPTH_MAX {
            is_whole = false;
            continue;
        }
        let below = openat(place, name, flags(), Mode::empty());
        if let Ok(mut below) = below.map_err(io::Error::from).and_then(|it| Ok(Dir::new(it)?)) {
            is_whole &= enter(&mut below, depth + 1, show);
        }
    }
    is_whole
}
