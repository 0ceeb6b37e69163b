//! Performs one mount: opens the source, resolves the target and attaches it.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use agent_sys::file::open;
use agent_sys::impersonate::{Credentials, as_user_on_this_thread};
use agent_sys::mount_attributes::read_only;
use agent_sys::mount_id::mount_of;
use agent_sys::resolve;
use agent_sys::root::{Root, is_directory};
use nix::fcntl::{OFlag, ResolveFlag};
use nix::mount::{MntFlags, umount2};
use nix::sys::stat::fstat;

use super::{Mount, Source};
use crate::container::failure::context;
use crate::container::mounts::{self, attach};

impl Mount {
    /// Returns whether the source is cloned before directories are hidden. The agent's own choices are; user-chosen
    /// sources are cloned afterwards.
    fn is_cloned_early(&self) -> bool {
        self.is_hidden || self.reached_from.is_none()
    }

    /// Opens the source with the user's permissions, since the user may have replaced it after validation.
    pub(super) fn open_as_user(
        &self,
        path: &Path,
        user: Option<&Credentials>,
    ) -> Result<OwnedFd, String> {
        let Some(from) = &self.reached_from else { return open(path) };
        let parent = open(from)?;
        let rest = path.strip_prefix(from).ok().filter(|rest| !rest.as_os_str().is_empty());
        let rules = ResolveFlag::RESOLVE_NO_SYMLINKS | ResolveFlag::RESOLVE_BENEATH;
        as_user_on_this_thread(user, || {
            Ok(resolve::open(&parent, rest.unwrap_or(Path::new(".")), OFlag::O_PATH, rules)?)
        })
        .map_err(context(&format!("cannot use {}", path.display())))
    }

    pub(super) fn open(
        &self,
        user: Option<&Credentials>,
        memory: &mut Option<OwnedFd>,
    ) -> Result<Option<OwnedFd>, String> {
        match &self.source {
            Source::Path(path) | Source::Alone(path) if self.is_cloned_early() => {
                let is_recursive = matches!(self.source, Source::Path(_));
                let cloned = mounts::clone_tree(self.open_as_user(path, user)?, is_recursive);
                cloned
                    .map(Some)
                    .map_err(context(&format!("cannot clone the mount at {}", path.display())))
            }
            Source::Path(path) | Source::Alone(path) | Source::Covered(path) => {
                self.open_as_user(path, user).map(Some)
            }
            Source::Image(image) => image.mount_detached().map(Some),
            Source::HostMemory => Ok(memory.take()),
            Source::Memory(_) | Source::Shared(_) => Ok(None),
        }
    }

    /// Creates and opens the mount point inside a root that this process has not entered yet, resolving symlinks within
    /// it.
    pub(super) fn mount_point_in(
        &self,
        root: &Root,
        source: Option<&OwnedFd>,
    ) -> Result<OwnedFd, String> {
        let mount_point = match source.map(is_directory) {
            Some(Ok(false)) => root.make_file(&self.target),
            Some(Err(error)) => Err(error),
            _ => root.make_directory(&self.target),
        };
        let mount_point =
            mount_point.map_err(context(&format!("cannot create {}", self.target.display())))?;
        let identity =
            |file: BorrowedFd<'_>| Some((mount_of(file).ok()?, fstat(file).ok()?.st_ino));
        if identity(mount_point.as_fd()) == identity(root.as_fd()) {
            return Err(format!(
                "cannot mount at {}: the path resolves to '/'",
                self.target.display()
            ));
        }
        Ok(mount_point)
    }

    /// Detaches the host's mounts that a non-recursive mount is about to cover, unless a volume still needs them.
    /// Covered cgroup mounts would stay in `/proc/self/mountinfo`, where the JVM takes the first of each controller.
    pub(super) fn unmount_replaced(&self, all: &[Self]) {
        let needs_them = |other: &Self| match &other.source {
            Source::Path(_) if other.is_cloned_early() => false,
            Source::Path(path) | Source::Covered(path) => path.starts_with(&self.target),
            _ => false,
        };
        if matches!(self.source, Source::Alone(_)) && !all.iter().any(needs_them) {
            // The target may be an ordinary directory.
            let _ = umount2(&self.target, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
        }
    }

    /// Performs the mount inside `root`.
    pub(super) fn attach_in(&self, root: &Root, source: Option<OwnedFd>) -> Result<(), String> {
        self.attach_at(&self.mount_point_in(root, source.as_ref())?, source)
    }

    /// Performs the mount. Both ends are descriptors, so a concurrently planted symlink has no effect.
    pub(super) fn attach_at_target(&self, source: Option<OwnedFd>) -> Result<(), String> {
        self.attach_at(&open(&self.target)?, source)
    }

    fn attach_at(&self, mount_point: &OwnedFd, source: Option<OwnedFd>) -> Result<(), String> {
        let (description, mounted) = match (&self.source, source) {
            (Source::Path(path), Some(source)) => {
                let is_cloned = self.is_cloned_early();
                let source = if is_cloned { Ok(source) } else { mounts::clone_tree(source, true) };
                (path.display().to_string(), source)
            }
            (Source::Covered(path), Some(source)) => {
                (path.display().to_string(), mounts::clone_tree(source, true))
            }
            (Source::Alone(path), Some(source)) => (path.display().to_string(), Ok(source)),
            (Source::Memory(memory), _) => ("memory".to_owned(), mounts::tmpfs("1777", *memory)),
            (Source::HostMemory, Some(source)) => ("shared memory".to_owned(), Ok(source)),
            (Source::Image(_), Some(source)) => ("an image".to_owned(), Ok(source)),
            (Source::Shared(_), _) | (_, None) => return Ok(()),
        };
        let mount = || {
            let mounted = if self.is_read_only { read_only(mounted?)? } else { mounted? };
            attach(&mounted, mount_point)
        };
        mount()
            .map_err(context(&format!("cannot mount {description} at {}", self.target.display())))
    }
}
