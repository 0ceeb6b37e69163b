//! Rate-limited logging of rejected messages. Drivers discard HTTP responses, so the log is often
//! the only place that explains a rejection.

use std::fmt::Display;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_secs(10);
const LINES_PER_WINDOW: u32 = 20;
/// Reasons can quote client input, and are truncated to this length.
const REASON_CHARS_MAX: usize = 512;

/// Logs at most 20 warnings in 10 seconds, and counts the rest.
#[derive(Debug, Default)]
pub struct RejectionLog(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    start: Option<Instant>,
    lines: u32,
    suppressed: u64,
}

impl RejectionLog {
    /// Logs why a message from `client` was rejected, unless the rate is exceeded.
    pub fn warn(&self, client: impl Display, reason: impl Display) {
        if let Some(suppressed) = self.admit(Instant::now()) {
            let reason: String = reason.to_string().chars().take(REASON_CHARS_MAX).collect();
            tracing::warn!(%client, ?reason, suppressed, "cannot serve v0 client");
        }
    }

    /// Returns the number of lines suppressed since the last one, or `None` to suppress this line.
    pub(crate) fn admit(&self, now: Instant) -> Option<u64> {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if window.start.is_none_or(|start| now >= start + WINDOW) {
            (window.start, window.lines) = (Some(now), 0);
        }
        if window.lines == LINES_PER_WINDOW {
            window.suppressed += 1;
            return None;
        }
        window.lines += 1;
        Some(std::mem::take(&mut window.suppressed))
    }
}
