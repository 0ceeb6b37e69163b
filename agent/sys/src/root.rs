//! Resolves paths relative to another root directory, which symlinks cannot escape.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat, openat2};
use nix::sys::stat::{Mode, SFlag, fstat, mkdirat};
use nix::unistd::{UnlinkatFlags, unlinkat};
use rustix::fs::{AtFlags, StatxFlags, statx};

use crate::file::open;
use crate::impersonate::{Credentials, as_user};

/// How often a way is tried on which others move things.
const TRIES: usize = 10_000;

#[derive(Debug)]
pub struct Root {
    directory: OwnedFd,
    /// Who makes what is missing beyond these mounts.
    guest: Option<(Credentials, Vec<u64>)>,
}

impl Root {
    pub fn open(directory: &Path) -> io::Result<Self> {
        let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
        let directory = openat(AT_FDCWD, directory, flags, Mode::empty())?;
        Ok(Self { directory, guest: None })
    }

    /// The same, unless there is a link on the way to it.
    pub fn open_straight(directory: &Path) -> io::Result<Self> {
        Ok(Self { directory: open(directory).map_err(io::Error::other)?, guest: None })
    }

    /// The same, where somebody has had things mounted: in these, nothing is made but with his rights. What is mounted at the
    /// paths of `own` is no such thing.
    pub fn with_guest(&self, guest: Option<&Credentials>, own: &[&str]) -> io::Result<Self> {
        let mounts = std::iter::once("/").chain(own.iter().copied());
        let mounts = mounts.map(|path| mount_of(&self.find(Path::new(path), OFlag::O_PATH)?));
        let mounts = mounts.collect::<io::Result<_>>()?;
        let guest = guest.map(|guest| (guest.clone(), mounts));
        Ok(Self { directory: self.directory.try_clone()?, guest })
    }

    /// Opens what is there. The flags are those of `open`.
    pub fn find(&self, path: &Path, flags: OFlag) -> nix::Result<OwnedFd> {
        let how =
            OpenHow::new().flags(flags | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_IN_ROOT);
        // Where there is `..` on the way the kernel gives up as soon as anything on the machine is renamed or mounted
        // meanwhile, and wants to be asked again (openat2(2)).
        let tries = std::iter::repeat_with(|| openat2(&self.directory, path, how));
        let found = tries.take(TRIES).find(|found| !matches!(found, Err(Errno::EAGAIN)));
        found.unwrap_or(Err(Errno::EAGAIN))
    }

    /// Changes the directory at a path with the rights that count there, also on the way to it.
    fn change<T: Send>(
        &self,
        path: &Path,
        change: impl FnOnce(&OwnedFd) -> nix::Result<T> + Send,
    ) -> io::Result<T> {
        let find = || self.find(path, OFlag::O_PATH | OFlag::O_DIRECTORY);
        let directory = find()?;
        let Some((guest, own)) = &self.guest else { return Ok(change(&directory)?) };
        if own.contains(&mount_of(&directory)?) {
            return Ok(change(&directory)?);
        }
        as_user(Some(guest), || Ok(change(&find()?)?))
    }

    /// Makes a directory with all above it, as far as they are missing.
    pub fn make_directory(&self, path: &Path) -> io::Result<OwnedFd> {
        if let Ok(found) = self.find(path, OFlag::O_PATH | OFlag::O_DIRECTORY) {
            return Ok(found);
        }
        let mut above = PathBuf::from("/");
        let is_step =
            |part: &Component<'_>| matches!(part, Component::Normal(_) | Component::ParentDir);
        for part in path.components().filter(is_step) {
            let here = above.join(part);
            let found = self.find(&here, OFlag::O_PATH);
            if found.as_ref().is_err_and(|error| *error != Errno::ENOENT) {
                found?;
            } else if found.is_err() {
                let (name, mode) = (Path::new(part.as_os_str()), Mode::from_bits_truncate(0o755));
                self.change(&above, |parent| mkdirat(parent, name, mode))?;
            }
            above = here;
        }
        Ok(self.find(&above, OFlag::O_PATH | OFlag::O_DIRECTORY)?)
    }

    /// Makes an empty file with all above it, if there is none. A link to nowhere gives way.
    pub fn make_file(&self, path: &Path) -> io::Result<OwnedFd> {
        if let Ok(file) = self.find(path, OFlag::O_PATH) {
            return Ok(file);
        }
        let above = path.parent().unwrap_or(path);
        self.make_directory(above)?;
        let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let make = |parent: &OwnedFd| openat(parent, name, flags, Mode::from_bits_truncate(0o644));
        self.change(above, |parent| match make(parent) {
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
        Self { directory, guest: None }
    }
}

impl AsFd for Root {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.directory.as_fd()
    }
}

/// What is open may be anything.
pub fn is_directory(file: &OwnedFd) -> io::Result<bool> {
    let kind = SFlag::from_bits_truncate(fstat(file)?.st_mode) & SFlag::S_IFMT;
    Ok(kind == SFlag::S_IFDIR)
}

/// The number of the mount in which something lies, as `/proc/self/mountinfo` has it.
pub fn mount_of(found: impl AsFd) -> io::Result<u64> {
    Ok(statx(found, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID)?.stx_mnt_id)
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
        fs::create_dir(directory.path().join("real")).expect("made");
        symlink("/real", directory.path().join("link")).expect("a link");
        symlink(outside.path(), directory.path().join("out")).expect("a link");
        symlink("../../../real", directory.path().join("up")).expect("a link");
        root.make_directory(Path::new("/link/a/b")).expect("made");
        root.make_file(Path::new("up/a/file")).expect("made");
        root.make_directory(Path::new("/real/c/../../../real/d")).expect("made");
        assert!(directory.path().join("real/d").is_dir());
        symlink("/run/nobody/made/this", directory.path().join("real/nowhere")).expect("a link");
        root.make_file(Path::new("/link/nowhere")).expect("made");
        assert!(directory.path().join("real/nowhere").is_file());
        assert!(directory.path().join("real/a/b").is_dir());
        assert!(directory.path().join("real/a/file").is_file());
        // it leads to a path that is not there, below the root
        root.make_directory(Path::new("/out/x")).expect_err("a link to nowhere");
        assert_eq!(fs::read_dir(outside.path()).expect("a directory").count(), 0);
    }
}
