//! Preallocates the file descriptor table.

use std::io;
use std::os::fd::RawFd;

use nix::sys::resource::{Resource, getrlimit};
use rustix::io::fcntl_dupfd_cloexec;

/// The initial size of the table, at 8 bytes per entry.
const RESERVED: u64 = 1 << 14;

/// Grows the descriptor table now. Each later doubling would block all threads that open a file
/// for an RCU grace period, which takes tens of milliseconds.
pub fn reserve() {
    let size = getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(soft, _)| soft.min(RESERVED));
    // On failure, the table grows on demand.
    let _ = fcntl_dupfd_cloexec(io::stderr(), size as RawFd - 1);
}
