//! Preallocates the file descriptor table.

use std::io;
use std::os::fd::RawFd;

use nix::sys::resource::{Resource, getrlimit};
use rustix::io::fcntl_dupfd_cloexec;

/// Files for which there is room from the beginning, at 8 bytes each.
const RESERVED: u64 = 1 << 14;

/// Grows the descriptor table now. Each later doubling would block all threads that open a file
/// for an RCU grace period, which takes tens of milliseconds.
pub fn reserve() {
    let most = getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(soft, _)| soft.min(RESERVED));
    // Without it the table grows as it is needed.
    let _ = fcntl_dupfd_cloexec(io::stderr(), most as RawFd - 1);
}
