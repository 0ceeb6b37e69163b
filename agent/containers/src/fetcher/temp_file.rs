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

/// A file that goes again unless it becomes whole: it may be in a volume, which outlives the sandbox.
#[derive(Debug)]
pub(super) struct TempFile<'a> {
    above: OwnedFd,
    name: &'a OsStr,
    pub(super) is_whole: bool,
}

/// A new file that belongs to `owner`, who must be allowed to make it. What was there, a planted link above all, is replaced
/// and not followed.
pub(super) fn create<'a>(
    place: &'a ConfinedPath,
    owner: Option<&Credentials>,
) -> io::Result<(TempFile<'a>, File)> {
    let (above, name) = (place.open_above(owner)?, place.name()?);
    let flags = OFlag::O_RDWR | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
    let file = as_user(owner, || {
        match unlinkat(&above, name, UnlinkatFlags::NoRemoveDir) {
            Err(error) if error != Errno::ENOENT => return Err(error.into()),
            _ => {}
        }
        Ok(openat(&above, name, flags, Mode::from_bits_truncate(0o644))?)
    })?;
    Ok((TempFile { above, name, is_whole: false }, file.into()))
}

impl Drop for TempFile<'_> {
    fn drop(&mut self) {
        if !self.is_whole {
            let _ = unlinkat(&self.above, self.name, UnlinkatFlags::NoRemoveDir);
        }
    }
}
