//! The runtime of shipped builds.

use std::time::{Instant, SystemTime};

pub(crate) use tokio::task::spawn_blocking as spawn_read;
pub use tokio::task::{JoinHandle, spawn, spawn_blocking};
pub use tokio::time::{Sleep, sleep, timeout};

/// Reads the monotonic clock.
pub fn now() -> Instant {
    Instant::now()
}

/// Reads the system clock.
pub fn wall_clock() -> SystemTime {
    SystemTime::now()
}

/// Returns a random number.
pub fn random() -> u64 {
    rand::random()
}

/// Returns whether this thread runs a simulation.
pub const fn is_simulated() -> bool {
    false
}

/// Returns whether a mutation test has planted this bug: never, so the compiler removes the bug's branch.
#[inline]
pub const fn planted(_bug: &str) -> bool {
    false
}
