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

/// Names of one directory that are held in memory.
const NAMES: usize = 4_096;

/// Removes a directory with all that is in it; one that is not there is removed already.
///
/// What is mounted in it is unmounted, and stays as it is. A directory below that is not empty moves to the top before it
/// is looked into, so that no way grows long.
pub fn remove(directory: &Path) -> io::Result<()> {
    remove_within(directory, Duration::MAX)
}

/// The same as far as it takes no longer than this.
pub fn remove_within(directory: &Path, limit: Duration) -> io::Result<()> {
    // what is mounted on it is not to be emptied
    while umount2(directory, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW).is_ok() {}
    match empty_within(directory, limit).and_then(|()| std::fs::remove_dir(directory)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Removes all that is in a directory, which is closed to others from then on: they could fill it again.
pub fn empty(directory: &Path) -> io::Result<()> {
    empty_within(directory, Duration::MAX)
}

fn empty_within(directory: &Path, limit: Duration) -> io::Result<()> {
    let top = Dir::open(directory, flags(), Mode::empty())?;
    close(&top);
    clear_within(top, limit)
}

/// Removes all that is in a directory.
pub fn clear(directory: &Path) -> io::Result<()> {
    clear_within(Dir::open(directory, flags(), Mode::empty())?, Duration::MAX)
}

/// Takes a directory away from its owner, if this process can.
fn close(directory: &Dir) {
    let own = Some(geteuid()).filter(|own| own.is_root());
    let close = || fchown(directory, own, None).and_then(|()| fchmod(directory, Mode::S_IRWXU));
    if close().is_err() && kernel::unlock(directory).is_ok() {
        let _ = close();
    }
}

/// Lets an entry of a directory be removed that was made immutable.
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
        let failed = names.iter().filter_map(|name| removal.take(name).err());
        let count = failed.inspect(|error| failure = failure.or(Some(*error))).count();
        // As long as some of it goes, the rest may too.
        if let (true, Some(failure)) = (count == names.len(), failure) {
            return Err(failure.into());
        }
    }
}

struct Removal {
    top: Dir,
    /// What no file of a container is called.
    prefix: String,
    moved: u64,
}

impl Removal {
    /// Removes what is at the top under a name, or some of what is in it.
    fn take(&mut self, name: &CStr) -> nix::Result<()> {
        if unlink(&self.top, name)? {
            return Ok(());
        }
        let mut inner = Dir::openat(&self.top, name, flags(), Mode::empty())?;
        close(&inner);
        for entry in names(&mut inner)? {
            if !unlink(&inner, &entry)? {
                self.moved += 1;
                let place = format!("{}.{}", self.prefix, self.moved);
                let moved = renameat(&inner, entry.as_c_str(), &self.top, place.as_str());
                if moved == Err(Errno::EXDEV) {
                    // What has another project than the top (quotas of XFS) comes there only if that passes on none.
                    let freed = kernel::set_project(&self.top, 0, false);
                    freed.map_err(|_| Errno::EXDEV)?;
                    renameat(&inner, entry.as_c_str(), &self.top, place.as_str())?;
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

/// Removes a file or an empty directory, after what is mounted there. False if it is a directory that is not empty.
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
    fn trees_go_however_deep_they_are() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let tree = work.path().join("tree");
        fs::create_dir_all(tree.join("a/b")).expect("made");
        for file in ["x", "a/y", "a/b/z"] {
            fs::write(tree.join(file), "").expect("written");
        }
        std::os::unix::fs::symlink("/", tree.join("a/link")).expect("a link");
        // deeper than files can be open, and than a path can be long
        for _ in 0..30_000 {
            let above = work.path().join("above");
            fs::create_dir(&above).expect("made");
            fs::rename(&tree, above.join("t")).expect("moved");
            fs::rename(&above, &tree).expect("moved");
        }
        remove(&tree).expect("removed");
        assert!(!tree.exists());
        remove(&tree).expect("it is gone already");
    }

    #[test]
    fn what_is_mounted_there_stays() {
        if !crate::testing::is_root() {
            return;
        }
        let work = tempfile::tempdir().expect("a temporary directory");
        let [others, tree] = ["others", "tree"].map(|name| work.path().join(name));
        fs::create_dir(&others).expect("made");
        fs::write(others.join("data"), "precious").expect("written");
        for place in ["", "here", "a/there"] {
            let place = tree.join(place);
            fs::create_dir_all(&place).expect("made");
            let none = None::<&str>;
            mount(Some(&others), &place, none, MsFlags::MS_BIND, none).expect("mounted");
        }
        remove(&tree).expect("removed");
        assert!(!tree.exists());
        assert_eq!(fs::read_to_string(others.join("data")).expect("it is there"), "precious");
    }
}
