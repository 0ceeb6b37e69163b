//! Resolves paths relative to another root directory, which symlinks cannot escape.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, ResolveFlag, openat};
use nix::sys::stat::{Mode, SFlag, fstat, mkdirat};
use nix::unistd::{UnlinkatFlags, unlinkat};

use crate::file::open;
use crate::impersonate::{Credentials, as_user};
use crate::mount_id::mount_of;
use crate::resolve;

/// Maximum number of attempts to resolve a path during concurrent renames.
const TRIES: usize = 10_000;

#[derive(Debug)]
pub struct Root {
    directory: OwnedFd,
    /// The user who creates missing entries outside the listed mounts.
    user: Option<(Credentials, Vec<u64>)>,
}

impl Root {
    pub fn open(directory: &Path) -> io::Result<Self> {
        let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
        let directory = openat(AT_FDCWD, directory, flags, Mode::empty())?;
        Ok(Self { directory, user: None })
    }

    /// Opens a root whose path contains no symlinks.
    pub fn open_without_symlinks(directory: &Path) -> io::Result<Self> {
        Ok(Self { directory: open(directory).map_err(io::Error::other)?, user: None })
    }

    /// Returns a root in which `user` has chosen mounts. Inside those, entries are created with that user's
    /// permissions. The mounts at `/` and at the paths in `own` are exempt.
    pub fn with_mounting_user(&self, user: Option<&Credentials>, own: &[&str]) -> io::Result<Self> {
        let mounts = std::iter::once("/").chain(own.iter().copied());
        let mounts = mounts.map(|path| mount_of(&self.find(Path::new(path), OFlag::O_PATH)?));
        let mounts = mounts.collect::<io::Result<_>>()?;
        let user = user.map(|user| (user.clone(), mounts));
        Ok(Self { directory: self.directory.try_clone()?, user })
    }

    /// Opens an existing path with the flags of open(2).
    pub fn find(&self, path: &Path, flags: OFlag) -> nix::Result<OwnedFd> {
        let rules = ResolveFlag::RESOLVE_IN_ROOT;
        // With `..` in the path, any concurrent rename or mount on the host makes the kernel request a retry
        // (openat2(2)).
        let tries = std::iter::repeat_with(|| resolve::open(&self.directory, path, flags, rules));
        let found = tries.take(TRIES).find(|found| !matches!(found, Err(Errno::EAGAIN)));
        found.unwrap_or(Err(Errno::EAGAIN))
    }

    /// Resolves and modifies a directory with the permissions that apply to its mount.
    fn change<T: Send>(
        &self,
        path: &Path,
        change: impl FnOnce(&OwnedFd) -> nix::Result<T> + Send,
    ) -> io::Result<T> {
        let find = || self.find(path, OFlag::O_PATH | OFlag::O_DIRECTORY);
        let directory = find()?;
        let Some((user, own)) = &self.user else { return Ok(change(&directory)?) };
        if own.contains(&mount_of(&directory)?) {
            return Ok(change(&directory)?);
        }
        as_user(Some(user), || Ok(change(&find()?)?))
    }

    /// Creates a directory and its missing parents.
    pub fn make_directory(&self, path: &Path) -> io::Result<OwnedFd> {
        if let Ok(found) = self.find(path, OFlag::O_PATH | OFlag::O_DIRECTORY) {
            return Ok(found);
        }
        let mut outer = PathBuf::from("/");
        let is_step =
            |part: &Component<'_>| matches!(part, Component::Normal(_) | Component::ParentDir);
        for part in path.components().filter(is_step) {
            let current = outer.join(part);
            let found = self.find(&current, OFlag::O_PATH);
            if found.as_ref().is_err_and(|error| *error != Errno::ENOENT) {
                found?;
            } else if found.is_err() {
                let (name, mode) = (Path::new(part.as_os_str()), Mode::from_bits_truncate(0o755));
                self.change(&outer, |parent| mkdirat(parent, name, mode))?;
            }
            outer = current;
        }
        Ok(self.find(&outer, OFlag::O_PATH | OFlag::O_DIRECTORY)?)
    }

    /// Opens a file, creating it and its parents if it is missing. A dangling symlink is replaced.
    pub fn make_file(&self, path: &Path) -> io::Result<OwnedFd> {
        if let Ok(file) = self.find(path, OFlag::O_PATH) {
            return Ok(file);
        }
        let outer = path.parent().unwrap_or(path);
        self.make_directory(outer)?;
        let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let make = |parent: &OwnedFd| openat(parent, name, flags, Mode::from_bits_truncate(0o644));
        self.change(outer, |parent| match make(parent) {
            Err(Errno::EEXIST) => {
                unlinkat(parent, name, UnlinkatFlags::NoRemoveDir)?;
                make(parent)
            }
            opened => opened,
        })
    }
}

impl From<OwnedFd> for Root {
    fn from(directory: OwnedFd) -> Self {
        Self { directory, user: None }
    }
}

impl From<Root> for OwnedFd {
    fn from(root: Root) -> Self {
        root.directory
    }
}

impl AsFd for Root {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.directory.as_fd()
    }
}

/// Returns whether a descriptor is a directory.
pub fn is_directory(file: &OwnedFd) -> io::Result<bool> {
    let kind = SFlag::from_bits_truncate(fstat(file)?.st_mode) & SFlag::S_IFMT;
    Ok(kind == SFlag::S_IFDIR)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_stay_below_the_root() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let outside = tempfile::tempdir().expect("a temporary directory");
        let root = Root::open(directory.path()).expect("opened");
        fs::create_dir(directory.path().join("real")).expect("created");
        symlink("/real", directory.path().join("link")).expect("a link");
        symlink(outside.path(), directory.path().join("out")).expect("a link");
        symlink("../../../real", directory.path().join("up")).expect("a link");
        root.make_directory(Path::new("/link/a/b")).expect("created");
        root.make_file(Path::new("up/a/file")).expect("created");
        root.make_directory(Path::new("/real/c/../../../real/d")).expect("created");
        assert!(directory.path().join("real/d").is_dir());
        symlink("/run/nobody/made/this", directory.path().join("real/nowhere")).expect("a link");
        root.make_file(Path::new("/link/nowhere")).expect("created");
        assert!(directory.path().join("real/nowhere").is_file());
        assert!(directory.path().join("real/a/b").is_dir());
        assert!(directory.path().join("real/a/file").is_file());
        // Its target does not exist below the root.
        root.make_directory(Path::new("/out/x")).expect_err("a link to nowhere");
        assert_eq!(fs::read_dir(outside.path()).expect("a directory").count(), 0);
    }
}
