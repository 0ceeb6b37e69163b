//! Ensures that one agent per network namespace configures the kernel. The name of an abstract socket belongs to that
//! namespace, and is released when its process ends.

use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;

const NAME: &str = "mesolith-cluster-network";

/// The name that shows which state directory the lock is held for. A copy of the directory has another.
#[derive(Debug)]
pub(super) struct Owner(String);

impl Owner {
    pub(super) fn of(directory: &Path) -> io::Result<Self> {
        directory.metadata().map(|it| Self(format!("{NAME}-{}-{}", it.dev(), it.ino())))
    }

    /// Takes the lock for this directory. The name comes first, so that the lock is never held without it.
    pub(super) fn take(&self) -> io::Result<[UnixDatagram; 2]> {
        let name = bind(&self.0)?;
        Ok([take()?, name])
    }

    /// Returns whether the lock is held, but not for this directory.
    pub(super) fn is_displaced(&self) -> bool {
        !is_bound(&self.0) && is_held() && !is_bound(&self.0)
    }
}

/// Takes the lock, which is held until the socket is closed.
pub(super) fn take() -> io::Result<UnixDatagram> {
    bind(NAME)
}

/// Returns whether a process holds the lock.
pub(super) fn is_held() -> bool {
    is_bound(NAME)
}

fn bind(name: &str) -> io::Result<UnixDatagram> {
    UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name)?)
}

fn is_bound(name: &str) -> bool {
    let connected = SocketAddr::from_abstract_name(name)
        .and_then(|it| UnixDatagram::unbound()?.connect_addr(&it));
    !connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}
