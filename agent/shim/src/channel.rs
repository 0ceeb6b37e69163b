//! The socket between the agent and one shim, which is the shim's standard output. The shim reports its progress on it,
//! and an idle shim receives its next container.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::io::retry_on_intr;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, recv, send};

use crate::runtime_directory::RuntimeDirectory;

/// `PATH_MAX`.
pub(crate) const PATH_BYTES_MAX: usize = 4096;
/// Longer reports are truncated.
const REPORT_BYTES_MAX: usize = 512;
const UPDATED: &str = "1";
const IDLE: &str = "2";
const IDLE_IN_SLOT: &str = "3";

/// A message from a shim.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    /// The container has started or terminated. Its runtime directory has the details.
    Updated,
    /// The container has terminated, and the shim can run another.
    Idle,
    /// The container has terminated, and the shim can run only the next task of its slot.
    IdleInSlot,
    /// The shim itself has failed, for this reason.
    Failed(String),
}

/// Creates a pair of connected sockets that preserve message boundaries.
pub fn pair() -> io::Result<(OwnedFd, OwnedFd)> {
    let (family, kind) = (AddressFamily::UNIX, SocketType::SEQPACKET);
    Ok(rustix::net::socketpair(family, kind, SocketFlags::CLOEXEC, None)?)
}

/// Receives a shim's next report without blocking. Returns `None` if the shim has exited.
pub fn try_receive(socket: impl AsFd) -> io::Result<Option<Report>> {
    let mut text = [0; REPORT_BYTES_MAX];
    let length = match recv(socket, &mut text, RecvFlags::DONTWAIT) {
        // The shim exited without reading its next container.
        Err(rustix::io::Errno::CONNRESET) => 0,
        received => received?.0,
    };
    Ok(match &*String::from_utf8_lossy(&text[..length]) {
        "" => None,
        UPDATED => Some(Report::Updated),
        IDLE => Some(Report::Idle),
        IDLE_IN_SLOT => Some(Report::IdleInSlot),
        failure => Some(Report::Failed(failure.to_owned())),
    })
}

/// Sends an idle shim the runtime directory of its next container.
pub fn assign(socket: impl AsFd, directory: &RuntimeDirectory) -> io::Result<()> {
    let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
    send(socket, directory.0.as_os_str().as_bytes(), flags)?;
    Ok(())
}

/// Sends a report. If the agent has exited, the next one reads the runtime directory instead.
pub(crate) fn report(report: &Report) {
    let text = match report {
        Report::Updated => UPDATED,
        Report::Idle => IDLE,
        Report::IdleInSlot => IDLE_IN_SLOT,
        Report::Failed(cause) => cause,
    };
    let _ = send(rustix::stdio::stdout(), text.as_bytes(), SendFlags::NOSIGNAL);
}

/// Waits for this shim's next container. Returns `None` once the agent has closed the socket.
pub(crate) fn next_container() -> Option<RuntimeDirectory> {
    let mut path = [0; PATH_BYTES_MAX];
    let receive = || recv(rustix::stdio::stdout(), &mut path, RecvFlags::empty());
    let (length, _) = retry_on_intr(receive).ok().filter(|(length, _)| *length > 0)?;
    Some(RuntimeDirectory(Path::new(OsStr::from_bytes(&path[..length])).to_owned()))
}
