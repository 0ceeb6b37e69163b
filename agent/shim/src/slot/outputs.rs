//! The `stdout` and `stderr` of a slot's current sandbox.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt, fchown};
use std::path::Path;
use std::time::UNIX_EPOCH;

use agent_sys::impersonate::Credentials;
use nix::fcntl::{AtFlags, OFlag, openat};
use nix::sys::stat::{Mode, fstatat};
use nix::unistd::{UnlinkatFlags, unlinkat};

use super::snapshot::Stamp;
use crate::output_archive::{ArchivedFile, OUTPUT_BYTES_MAX};

/// An output file that was opened before its index started, because the index could put any file in its place.
pub(super) struct Output {
    name: &'static str,
    file: File,
    stamp: Stamp,
    /// The file while it is empty.
    empty: ArchivedFile,
    is_used: bool,
}

impl Output {
    /// Opens a file that the agent has created. Fails unless it is empty.
    pub(super) fn open(sandbox: &OwnedFd, name: &'static str) -> io::Result<Self> {
        let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
        Self::of(sandbox, name, openat(sandbox, name, flags, Mode::empty())?.into())
    }

    pub(super) fn create(
        sandbox: &OwnedFd,
        name: &'static str,
        owner: Option<&Credentials>,
    ) -> io::Result<Self> {
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
        let file = openat(sandbox, name, flags, Mode::from_bits_truncate(0o644))?;
        if let Some(owner) = owner {
            fchown(&file, Some(owner.user), Some(owner.group))?;
        }
        Self::of(sandbox, name, file.into())
    }

    fn of(sandbox: &OwnedFd, name: &'static str, file: File) -> io::Result<Self> {
        let found = file.metadata()?;
        if !found.is_file() || found.len() > 0 {
            return Err(io::Error::other("the sandbox is not empty"));
        }
        let created = found.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let created_at = created.unwrap_or_default().as_nanos() as u64;
        let stamp = Stamp::take(sandbox.as_fd(), Path::new(name))?;
        let empty = ArchivedFile { size: 0, inode: found.ino(), created_at };
        Ok(Self { name, file, stamp, empty, is_used: false })
    }

    /// Reads the file after its index. Returns `None` if it is too large for the archive, or another file has its name.
    pub(super) fn read(&mut self, sandbox: &OwnedFd) -> Option<(ArchivedFile, Vec<u8>)> {
        self.is_used = !self.stamp.is_unchanged(sandbox.as_fd());
        if !self.is_used {
            return Some((self.empty, Vec::new()));
        }
        let found = fstatat(sandbox, self.name, AtFlags::AT_SYMLINK_NOFOLLOW).ok()?;
        let size = found.st_size as u64;
        if found.st_ino != self.empty.inode || size > OUTPUT_BYTES_MAX {
            return None;
        }
        let mut content = vec![0; size as usize];
        self.file.read_exact_at(&mut content, 0).ok()?;
        Some((ArchivedFile { size, ..self.empty }, content))
    }

    /// Replaces a used file, which a client may still be downloading. Returns whether it did.
    pub(super) fn renew(
        &mut self,
        sandbox: &OwnedFd,
        owner: Option<&Credentials>,
    ) -> io::Result<bool> {
        if !self.is_used {
            return Ok(false);
        }
        unlinkat(sandbox, self.name, UnlinkatFlags::NoRemoveDir)?;
        *self = Self::create(sandbox, self.name, owner)?;
        Ok(true)
    }
}
