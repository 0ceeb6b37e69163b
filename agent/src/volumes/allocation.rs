//! Gives the copy of a file the disk space that its original had.
//!
//! rsync and restic turn all zeros into holes. A database allocates its files in advance, and can corrupt them if a write
//! into one fails on a full disk.

use std::collections::BTreeSet;
use std::ffi::{CStr, OsStr};
use std::fs::{self, File};
use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;

use agent_sys::disk_space;
use agent_sys::file::proc_fd_path;
use agent_sys::walk::walk;
use rustix::fs::{Mode, OFlags, SeekFrom, fgetxattr, openat, seek};
use rustix::io::Errno;

const HOLE_BYTES_MIN: u64 = 1 << 20;

/// Returns whether a file has holes that are worth keeping.
pub(super) fn is_sparse(bytes: u64, blocks: u64) -> bool {
    blocks * 512 + HOLE_BYTES_MIN <= bytes
}

/// Visits the regular files that `selects` by their bytes and blocks, each with its path below `root`.
fn each_file(
    root: &Path,
    selects: fn(u64, u64) -> bool,
    mut visit: impl FnMut(BorrowedFd<'_>, &CStr, Vec<u8>) -> io::Result<()>,
) -> io::Result<()> {
    let (root, mut result) = (root.canonicalize()?, Ok(()));
    walk(&root, |parent, name, it| {
        if result.is_ok()
            && it.st_mode & libc::S_IFMT == libc::S_IFREG
            && selects(it.st_size.unsigned_abs(), it.st_blocks.unsigned_abs())
            && let Ok(directory) = fs::read_link(proc_fd_path(&parent))
            && let Ok(inner) = directory.strip_prefix(&root)
        {
            let path = inner.join(OsStr::from_bytes(name.to_bytes()));
            result = visit(parent, name, path.into_os_string().into_vec());
        }
    })?;
    result
}

/// Lists the paths of the sparse files, each before a zero byte. Backups store this format.
pub(super) fn sparse_files(root: &Path) -> io::Result<Vec<u8>> {
    let mut list = Vec::new();
    each_file(root, is_sparse, |_, _, path| {
        list.extend(path.into_iter().chain([0]));
        Ok(())
    })?;
    Ok(list)
}

/// Allocates the holes of a copy, except those of its original's [`sparse_files`].
pub(super) fn fill_holes(copy: &Path, sparse: &[u8]) -> io::Result<()> {
    let sparse: BTreeSet<&[u8]> = sparse.split(|it| *it == 0).collect();
    // The blocks of a large file include its index, which can hide a hole.
    let may_have_holes = |bytes: u64, blocks: u64| blocks * 512 < bytes || bytes > HOLE_BYTES_MIN;
    each_file(copy, may_have_holes, |parent, name, path| {
        if sparse.contains(&*path) {
            return Ok(());
        }
        let flags = OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        match openat(parent, name, flags, Mode::empty()) {
            Err(Errno::ACCESS) => Ok(()),
            opened => allocate(&opened?.into()),
        }
    })
}

pub(super) fn has_capabilities(file: &File) -> bool {
    fgetxattr(file, "security.capability", &mut [0_u8; 64][..]).is_ok()
}

fn allocate(file: &File) -> io::Result<()> {
    let before = file.metadata()?;
    // A change would remove the capabilities of a program.
    if has_capabilities(file) || seek(file, SeekFrom::Hole(0))? >= before.len() {
        return Ok(());
    }
    disk_space::allocate(file, before.len())?;
    file.set_modified(before.modified()?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn only_files_that_were_sparse_keep_their_holes() {
        let [original, copy] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        for root in [original.path(), copy.path()] {
            fs::create_dir(root.join("sparse")).expect("created");
            for name in ["file", "sparse/file"] {
                let file = File::create(root.join(name)).expect("created");
                file.set_len(2 << 20).and_then(|()| file.set_modified(UNIX_EPOCH)).expect("grown");
            }
        }
        fs::write(original.path().join("file"), vec![0; 2 << 20]).expect("written");
        fill_holes(copy.path(), &sparse_files(original.path()).expect("listed")).expect("filled");
        let found =
            ["file", "sparse/file"].map(|it| copy.path().join(it).metadata().expect("a file"));
        assert_eq!(found.map(|it| (it.blocks() / 2048, it.mtime())), [(2, 0), (0, 0)]);
    }
}
