//! The client side of the v1 scheduler and executor APIs.

pub mod client;
pub mod outbox;
pub mod stream;
pub mod tls;

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Paces retries: frequent at first, because an election is short, then once per second.
pub struct Backoff {
    start: Instant,
    logged: bool,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { start: Instant::now(), logged: false }
    }
}

impl Backoff {
    const MIN: Duration = Duration::from_millis(25);
    const MAX: Duration = Duration::from_secs(1);

    /// Returns the pause before the next attempt. Logs `error` once if the failure persists.
    pub fn next(&mut self, error: &anyhow::Error) -> Duration {
        let elapsed = self.start.elapsed();
        if elapsed > Self::MAX && !std::mem::replace(&mut self.logged, true) {
            tracing::warn!("{error:#}; retrying");
        }
        (elapsed / 10).clamp(Self::MIN, Self::MAX)
    }
}

/// Returns the current time as in `TaskStatus.timestamp`.
pub fn timestamp() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

/// Sleeps until `deadline`, or forever if there is none.
pub async fn expiry(deadline: Option<tokio::time::Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
