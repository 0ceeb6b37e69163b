//! Raises the agent's open file limit.

use std::io;
use std::os::fd::RawFd;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use rustix::io::fcntl_dupfd_cloexec;

use crate::rlimit::Limit;

/// Files for which there is room from the beginning, at 8 bytes each.
const RESERVED: u64 = 1 << 14;

/// Raises the limit as far as this process may. Gives back what it was, which is for containers: some programs use more
/// memory the higher it is, or break.
pub fn raise() -> Option<Limit> {
    let before = raise_limit();
    reserve();
    before
}

fn raise_limit() -> Option<Limit> {
    let (soft, hard) =
        getrlimit(Resource::RLIMIT_NOFILE).ok().filter(|(soft, hard)| soft < hard)?;
    if let Err(error) = setrlimit(Resource::RLIMIT_NOFILE, hard, hard) {
        tracing::warn!(%error, soft, hard, "cannot raise the open file limit");
        return None;
    }
    Some(Limit { resource: libc::RLIMIT_NOFILE, soft, hard })
}

/// Has the kernel make room for the files of some thousand containers. Each time that it has to double its table of them, all
/// threads that open one wait until every processor has passed its scheduler (RCU): tens of milliseconds.
fn reserve() {
    let most = getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(soft, _)| soft.min(RESERVED));
    // Without it the table grows as it is needed.
    let _ = fcntl_dupfd_cloexec(io::stderr(), most as RawFd - 1);
}
