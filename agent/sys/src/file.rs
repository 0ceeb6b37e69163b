//! Opens paths without following symlinks, and writes files in place.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2};

/// Opens a file or directory on a way without links.
pub fn open(path: &Path) -> Result<OwnedFd, String> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_NO_SYMLINKS);
    openat2(AT_FDCWD, path, how).map_err(|error| match error {
        Errno::ELOOP => format!("cannot use {}: the path contains a symlink", path.display()),
        error => format!("cannot use {}: {error}", path.display()),
    })
}

/// The path by which what is open is reached again.
pub fn proc_fd_path(descriptor: &impl AsRawFd) -> PathBuf {
    Path::new("/proc/self/fd").join(descriptor.as_raw_fd().to_string())
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Durability {
    /// Survives the death of any process, not of the machine (after which no container runs
    /// anyway).
    Volatile,
    Durable,
}

/// Writes a file, and uses what it takes on the disk already.
pub fn write_file(path: &Path, content: &[u8], durability: Durability) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    file.write_all(content)?;
    if file.metadata()?.len() > content.len() as u64 {
        file.set_len(content.len() as u64)?;
    }
    if durability == Durability::Durable {
        file.sync_all()?;
    }
    Ok(())
}
