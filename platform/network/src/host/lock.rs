//! Ensures that one agent per network namespace configures the kernel. The name of an abstract socket belongs to that
//! namespace, and is released when its process ends.

use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

fn address() -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name("mesolith-cluster-network")
}

/// Takes the lock, which is held until the socket is closed.
pub(super) fn take() -> io::Result<UnixDatagram> {
    UnixDatagram::bind_addr(&address()?)
}

/// Returns whether a process holds the lock.
pub(super) fn is_held() -> bool {
    let connected = address().and_then(|it| UnixDatagram::unbound()?.connect_addr(&it));
    !connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}
