//! Opens paths without following symlinks.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, ResolveFlag};

use crate::resolve;

/// Opens a file or directory whose path contains no symlinks.
pub fn open(path: &Path) -> Result<OwnedFd, String> {
    resolve::open(AT_FDCWD, path, OFlag::O_PATH, ResolveFlag::RESOLVE_NO_SYMLINKS).map_err(
        |error| match error {
            Errno::ELOOP => format!("cannot use {}: the path contains a symlink", path.display()),
            error => format!("cannot use {}: {error}", path.display()),
        },
    )
}

/// Turns a missing file into `None`.
pub fn optional<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Returns the path that reopens a descriptor.
pub fn proc_fd_path(descriptor: &impl AsRawFd) -> PathBuf {
    Path::new("/proc/self/fd").join(descriptor.as_raw_fd().to_string())
}
