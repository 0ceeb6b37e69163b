//! Performs one mount: opens the source, resolves the target and attaches it.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use agent_sys::file::open;
use agent_sys::impersonate::{Credentials, as_user_on_this_thread};
use agent_sys::kernel::make_mount_read_only;
use agent_sys::root::{Root, is_directory, mount_of};
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::mount::{MntFlags, umount2};
use nix::sys::stat::fstat;

use super::{Mount, Source};
use crate::container::mounts::{self, attach};
use crate::container::program::say;

impl Mount {
    /// What is the agent's, or its choice, is taken as it is. What others have chosen is taken without what is hidden in it.
    fn is_taken_early(&self) -> bool {
        self.is_hidden || self.reached_from.is_none()
    }

    /// Opens what its user may have moved since he was allowed to name it.
    pub(super) fn reach(&self, path: &Path, user: Option<&Credentials>) -> Result<OwnedFd, String> {
        let Some(from) = &self.reached_from else { return open(path) };
        let above = open(from)?;
        let rest = path.strip_prefix(from).ok().filter(|rest| !rest.as_os_str().is_empty());
        let how = OpenHow::new()
            .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
            .resolve(ResolveFlag::RESOLVE_NO_SYMLINKS | ResolveFlag::RESOLVE_BENEATH);
        as_user_on_this_thread(user, || Ok(openat2(&above, rest.unwrap_or(Path::new(".")), how)?))
            .map_err(say(&format!("cannot use {}", path.display())))
    }

    pub(super) fn open(
        &self,
        user: Option<&Credentials>,
        memory: &mut Option<OwnedFd>,
    ) -> Result<Option<OwnedFd>, String> {
        match &self.source {
            Source::Path(path) | Source::Alone(path) if self.is_taken_early() => {
                let is_recursive = matches!(self.source, Source::Path(_));
                let taken = mounts::again(self.reach(path, user)?, is_recursive);
                taken
                    .map(Some)
                    .map_err(say(&format!("cannot clone the mount at {}", path.display())))
            }
            Source::Path(path) | Source::Alone(path) | Source::Covered(path) => {
                self.reach(path, user).map(Some)
            }
            Source::Image(image) => image.mount_nowhere().map(Some),
            Source::HostMemory => Ok(memory.take()),
            Source::Memory(_) | Source::Shared(_) => Ok(None),
        }
    }

    /// Its place in a root that is not this process's yet, whatever links are there.
    pub(super) fn find_in(&self, root: &Root, source: Option<&OwnedFd>) -> Result<OwnedFd, String> {
        let place = match source.map(is_directory) {
            Some(Ok(false)) => root.make_file(&self.target),
            Some(Err(error)) => Err(error),
            _ => root.make_directory(&self.target),
        };
        let place = place.map_err(say(&format!("cannot create {}", self.target.display())))?;
        let identity =
            |file: BorrowedFd<'_>| Some((mount_of(file).ok()?, fstat(file).ok()?.st_ino));
        if identity(place.as_fd()) == identity(root.as_fd()) {
            return Err(format!(
                "cannot mount at {}: the path resolves to '/'",
                self.target.display()
            ));
        }
        Ok(place)
    }

    /// Detaches the host's mounts that a non-recursive mount is about to cover, unless a volume still needs them.
    /// Covered cgroup mounts would stay in `/proc/self/mountinfo`, where the JVM takes the first of each controller.
    pub(super) fn unmount_replaced(&self, all: &[Self]) {
        let needs_them = |other: &Self| match &other.source {
            Source::Path(_) if other.is_taken_early() => false,
            Source::Path(path) | Source::Covered(path) => path.starts_with(&self.target),
            _ => false,
        };
        if matches!(self.source, Source::Alone(_)) && !all.iter().any(needs_them) {
            // The target may be an ordinary directory.
            let _ = umount2(&self.target, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
        }
    }

    /// Makes it there.
    pub(super) fn make_in(&self, root: &Root, source: Option<OwnedFd>) -> Result<(), String> {
        self.make_at(&self.find_in(root, source.as_ref())?, source)
    }

    /// Either end is reached by its descriptor: who could put a link in its place comes too late.
    pub(super) fn make(&self, source: Option<OwnedFd>) -> Result<(), String> {
        self.make_at(&open(&self.target)?, source)
    }

    fn make_at(&self, place: &OwnedFd, source: Option<OwnedFd>) -> Result<(), String> {
        let (what, made) = match (&self.source, source) {
            (Source::Path(path), Some(source)) => {
                let is_taken = self.is_taken_early();
                let source = if is_taken { Ok(source) } else { mounts::again(source, true) };
                (path.display().to_string(), source)
            }
            (Source::Covered(path), Some(source)) => {
                (path.display().to_string(), mounts::again(source, true))
            }
            (Source::Alone(path), Some(source)) => (path.display().to_string(), Ok(source)),
            (Source::Memory(memory), _) => ("memory".to_owned(), mounts::memory("1777", *memory)),
            (Source::HostMemory, Some(source)) => ("shared memory".to_owned(), Ok(source)),
            (Source::Image(_), Some(source)) => ("an image".to_owned(), Ok(source)),
            (Source::Shared(_), _) | (_, None) => return Ok(()),
        };
        let mount = || {
            let made = made?;
            if self.is_read_only {
                make_mount_read_only(&made, true)?;
            }
            attach(&made, place)
        };
        mount().map_err(say(&format!("cannot mount {what} at {}", self.target.display())))
    }
}
