//! Temporary files that hold a fetch until it is complete.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;

use agent_sys::impersonate::{Credentials, as_user};
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use nix::unistd::{UnlinkatFlags, unlinkat};

use crate::storage::confined_path::ConfinedPath;

/// A file that is removed unless it is completed: it may be in a volume, which outlives the sandbox.
#[derive(Debug)]
pub(super) struct TempFile<'a> {
    parent: OwnedFd,
    name: &'a OsStr,
    pub(super) is_complete: bool,
}

/// Creates a file with the permissions of `owner`. An existing file or symlink is replaced, never followed.
pub(super) fn create<'a>(
    destination: &'a ConfinedPath,
    owner: Option<&Credentials>,
) -> io::Result<(TempFile<'a>, File)> {
    let (parent, name) = (destination.open_parent(owner)?, destination.name()?);
    let flags = OFlag::O_RDWR | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
    let file = as_user(owner, || {
        match unlinkat(&parent, name, UnlinkatFlags::NoRemoveDir) {
            Err(error) if error != Errno::ENOENT => return Err(error.into()),
            _ => {}
        }
        Ok(openat(&parent, name, flags, Mode::from_bits_truncate(0o644))?)
    })?;
    Ok((TempFile { parent, name, is_complete: false }, file.into()))
}

impl Drop for TempFile<'_> {
    fn drop(&mut self) {
        if !self.is_complete {
            let _ = unlinkat(&self.parent, self.name, UnlinkatFlags::NoRemoveDir);
        }
    }
}
