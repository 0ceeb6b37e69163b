//! The client side of the v1 scheduler and executor APIs.

pub(crate) mod client;
pub(crate) mod outbox;
pub(crate) mod stream;
pub(crate) mod tls;

use std::time::{Duration, Instant};

/// Paces retries: frequent at first, because an election is short, then once per second.
pub(crate) struct Backoff {
    start: Instant,
    logged: bool,
}

impl Backoff {
    const MIN: Duration = Duration::from_millis(25);
    const MAX: Duration = Duration::from_secs(1);

    pub(crate) fn new() -> Self {
        Self { start: Instant::now(), logged: false }
    }

    /// Returns the pause before the next attempt. Logs `error` once if the failure persists.
    pub(crate) fn next(&mut self, error: &anyhow::Error) -> Duration {
        let elapsed = self.start.elapsed();
        if elapsed > Self::MAX && !std::mem::replace(&mut self.logged, true) {
            tracing::warn!("{error:#}; retrying");
        }
        (elapsed / 10).clamp(Self::MIN, Self::MAX)
    }
}
