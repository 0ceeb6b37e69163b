//! Removes untrusted directory trees of any depth, without deleting the contents of filesystems mounted in them.

use std::ffi::{CStr, CString, OsStr};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat, renameat};
use nix::mount::{MntFlags, umount2};
use nix::sys::stat::{Mode, fchmod};
use nix::unistd::{UnlinkatFlags, fchown, geteuid, unlinkat};
use uuid::Uuid;

use crate::file::proc_fd_path;
use crate::kernel;

/// Maximum number of names that are read from a directory at once.
const NAMES: usize = 4_096;

/// Removes a directory recursively. A missing directory is not an error.
///
/// Mounts inside it are detached, and their content is preserved. A non-empty subdirectory is moved to the top before
/// it is entered, so that paths stay short.
pub fn remove(directory: &Path) -> io::Result<()> {
    remove_within(directory, Duration::MAX)
}

/// Like [`remove`], but fails after the time `limit`.
pub fn remove_within(directory: &Path, limit: Duration) -> io::Result<()> {
    // A filesystem mounted on it must not be emptied.
    while umount2(directory, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW).is_ok() {}
    match empty_within(directory, limit).and_then(|()| std::fs::remove_dir(directory)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Removes a directory's content. It first denies access to other users, who could refill it.
pub fn empty(directory: &Path) -> io::Result<()> {
    empty_within(directory, Duration::MAX)
}

fn empty_within(directory: &Path, limit: Duration) -> io::Result<()> {
    let top = Dir::open(directory, flags(), Mode::empty())?;
    make_private(&top);
    clear_within(top, limit)
}

/// Removes a directory's content.
pub fn clear(directory: &Path) -> io::Result<()> {
    clear_within(Dir::open(directory, flags(), Mode::empty())?, Duration::MAX)
}

/// Makes a directory private to this process's user, if possible.
fn make_private(directory: &Dir) {
    let own = Some(geteuid()).filter(|own| own.is_root());
    let restrict = || fchown(directory, own, None).and_then(|()| fchmod(directory, Mode::S_IRWXU));
    if restrict().is_err() && kernel::unlock(directory).is_ok() {
        let _ = restrict();
    }
}

/// Clears the immutable attribute of a directory and of one of its entries.
fn unlock(directory: &Dir, name: &CStr) {
    let _ = kernel::unlock(directory);
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
    if let Ok(entry) = openat(directory, name, flags, Mode::empty()) {
        let _ = kernel::unlock(&entry);
    }
}

fn clear_within(top: Dir, limit: Duration) -> io::Result<()> {
    let mut removal = Removal { top, prefix: Uuid::new_v4().to_string(), moved: 0 };
    let started = Instant::now();
    loop {
        if started.elapsed() > limit {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the time limit was reached before the directory was empty",
            ));
        }
        let names = names(&mut removal.top)?;
        if names.is_empty() {
            return Ok(());
        }
        let mut failure = None;
        let failed = names.iter().filter_map(|name| removal.remove_entry(name).err());
        let count = failed.inspect(|error| failure = failure.or(Some(*error))).count();
        // Continues as long as some entries can be removed.
        if let (true, Some(failure)) = (count == names.len(), failure) {
            return Err(failure.into());
        }
    }
}

struct Removal {
    top: Dir,
    /// A unique prefix for the names of moved directories.
    prefix: String,
    moved: u64,
}

impl Removal {
    /// Removes a top-level entry, or a part of its content.
    fn remove_entry(&mut self, name: &CStr) -> nix::Result<()> {
        if unlink(&self.top, name)? {
            return Ok(());
        }
        let mut inner = Dir::openat(&self.top, name, flags(), Mode::empty())?;
        make_private(&inner);
        for entry in names(&mut inner)? {
            if !unlink(&inner, &entry)? {
                self.moved += 1;
                let new_name = format!("{}.{}", self.prefix, self.moved);
                let moved = renameat(&inner, entry.as_c_str(), &self.top, new_name.as_str());
                if moved == Err(Errno::EXDEV) {
                    // With XFS quotas, an entry of another project can only move into a directory without an inherited
                    // project.
                    let freed = kernel::set_project(&self.top, 0, false);
                    freed.map_err(|_| Errno::EXDEV)?;
                    renameat(&inner, entry.as_c_str(), &self.top, new_name.as_str())?;
                }
            }
        }
        unlink(&self.top, name).map(drop)
    }
}

fn flags() -> OFlag {
    OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC | OFlag::O_RDONLY
}

fn names(directory: &mut Dir) -> nix::Result<Vec<CString>> {
    let is_own = |name: &CString| !matches!(name.to_bytes(), b"." | b"..");
    let entries = directory.iter().map(|entry| entry.map(|entry| entry.file_name().to_owned()));
    entries.filter(|name| name.as_ref().map_or(true, is_own)).take(NAMES).collect()
}

/// Removes a file or an empty directory, unmounting it first. Returns false for a non-empty directory.
fn unlink(directory: &Dir, name: &CStr) -> nix::Result<bool> {
    let (mut flag, mut is_unlocked) = (UnlinkatFlags::NoRemoveDir, false);
    loop {
        match unlinkat(directory, name, flag) {
            Ok(()) | Err(Errno::ENOENT) => return Ok(true),
            Err(Errno::EISDIR) => flag = UnlinkatFlags::RemoveDir,
            Err(Errno::ENOTEMPTY | Errno::EEXIST) => return Ok(false),
            Err(Errno::EPERM) if !is_unlocked => {
                unlock(directory, name);
                is_unlocked = true;
            }
            Err(Errno::EBUSY) => {
                let directory = directory.as_fd().try_clone_to_owned();
                let directory = directory.map_err(|_| Errno::EMFILE)?;
                let mounted = proc_fd_path(&directory).join(OsStr::from_bytes(name.to_bytes()));
                umount2(&mounted, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW)?;
            }
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use nix::mount::{MsFlags, mount};

    use super::*;

    #[test]
    fn arbitrarily_deep_trees_are_removed() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let tree = work.path().join("tree");
        fs::create_dir_all(tree.join("a/b")).expect("created");
        for file in ["x", "a/y", "a/b/z"] {
            fs::write(tree.join(file), "").expect("written");
        }
        std::os::unix::fs::symlink("/", tree.join("a/link")).expect("a link");
        // Deeper than the descriptor limit and the maximum path length.
        for _ in 0..30_000 {
            let parent = work.path().join("above");
            fs::create_dir(&parent).expect("created");
            fs::rename(&tree, parent.join("t")).expect("moved");
            fs::rename(&parent, &tree).expect("moved");
        }
        remove(&tree).expect("removed");
        assert!(!tree.exists());
        remove(&tree).expect("it is gone already");
    }

    #[test]
    fn mounted_filesystems_are_preserved() {
        if !crate::testing::is_root() {
            return;
        }
        let work = tempfile::tempdir().expect("a temporary directory");
        let [others, tree] = ["others", "tree"].map(|name| work.path().join(name));
        fs::create_dir(&others).expect("created");
        fs::write(others.join("data"), "precious").expect("written");
        for new_name in ["", "here", "a/there"] {
            let new_name = tree.join(new_name);
            fs::create_dir_all(&new_name).expect("created");
            let none = None::<&str>;
            mount(Some(&others), &new_name, none, MsFlags::MS_BIND, none).expect("mounted");
        }
        remove(&tree).expect("removed");
        assert!(!tree.exists());
        assert_eq!(fs::read_to_string(others.join("data")).expect("it is there"), "precious");
    }
}
