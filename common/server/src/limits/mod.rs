//! Limits on open files and concurrent connections.

mod connections;

use nix::sys::resource::{Resource, getrlimit, setrlimit};

pub use connections::{ActiveRequest, Connection, ConnectionLimiter, PendingBody};

/// Raises the soft open-file limit to the hard limit. Returns the previous soft and hard limits
/// if anything changed.
pub fn raise_open_files() -> Option<(u64, u64)> {
    let (soft, hard) =
        getrlimit(Resource::RLIMIT_NOFILE).ok().filter(|(soft, hard)| soft < hard)?;
    if let Err(error) = setrlimit(Resource::RLIMIT_NOFILE, hard, hard) {
        tracing::warn!(%error, soft, hard, "cannot raise the open-file limit");
        return None;
    }
    Some((soft, hard))
}

/// Returns the soft open-file limit.
pub fn open_files() -> usize {
    getrlimit(Resource::RLIMIT_NOFILE).map_or(1024, |(soft, _)| soft as usize)
}
