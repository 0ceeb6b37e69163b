//! Walks a directory tree that may change concurrently, without following symlinks or depending on path length.

use std::ffi::CStr;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

use nix::fcntl::{AT_FDCWD, AtFlags, OFlag, openat};
use nix::sys::stat::{FileStat, Mode, SFlag, fstat, fstatat};
use rustix::fs::Dir;

/// Maximum depth. Each level holds a descriptor.
pub(crate) const DEPTH_MAX: u32 = 500;

/// Visits the directory, as `.`, and each entry below it with its parent, in preorder. Entries that are removed
/// meanwhile are skipped. Returns false if the tree is too deep to be visited completely.
pub fn walk(
    directory: &Path,
    mut visit: impl FnMut(BorrowedFd<'_>, &CStr, &FileStat),
) -> io::Result<bool> {
    let top = openat(AT_FDCWD, directory, flags(), Mode::empty())?;
    visit(top.as_fd(), c".", &fstat(&top)?);
    Ok(enter(&mut Dir::new(top)?, 0, &mut visit))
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
    visit: &mut impl FnMut(BorrowedFd<'_>, &CStr, &FileStat),
) -> bool {
    let mut is_complete = true;
    // Streamed, because a directory can have more names than fit in memory.
    while let Some(Ok(entry)) = directory.read() {
        let name = entry.file_name();
        let Ok(parent) = directory.fd() else { return false };
        let stat = fstatat(parent, name, AtFlags::AT_SYMLINK_NOFOLLOW);
        let Some(stat) = stat.ok().filter(|_| !matches!(name.to_bytes(), b"." | b"..")) else {
            continue;
        };
        visit(parent, name, &stat);
        if !is_directory(&stat) {
            continue;
        }
        if depth == DEPTH_MAX {
            is_complete = false;
            continue;
        }
        let child = openat(parent, name, flags(), Mode::empty());
        if let Ok(mut child) = child.map_err(io::Error::from).and_then(|it| Ok(Dir::new(it)?)) {
            is_complete &= enter(&mut child, depth + 1, visit);
        }
    }
    is_complete
}
