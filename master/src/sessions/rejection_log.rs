//! Logs rejected agent registrations at a bounded rate. A rejected agent retries several times a second.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Each distinct rejection is logged once per window.
const WINDOW: Duration = Duration::from_secs(60);
/// The maximum number of lines per window.
const LINES_MAX: usize = 200;
/// The maximum length of a logged field. The agent supplies them, and may be unauthenticated.
const FIELD_CHARS_MAX: usize = 500;

/// The rejections logged in the last window, by hash.
#[derive(Debug, Default)]
pub(crate) struct RejectionLog(Mutex<HashMap<u64, Instant>>);

impl RejectionLog {
    /// Logs a rejection unless it was logged recently.
    pub(crate) fn log(&self, address: &str, agent: &str, reason: &str) {
        let fields = [address, agent, reason];
        if self.admits(fields, Instant::now()) {
            let [address, agent, reason] =
                fields.map(|it| it.chars().take(FIELD_CHARS_MAX).collect::<String>());
            tracing::warn!(address, agent, reason, "rejected agent registration");
        }
    }

    fn admits(&self, fields: [&str; 3], now: Instant) -> bool {
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|_, at| now.duration_since(*at) < WINDOW);
        let key = logged.hasher().hash_one(fields);
        let is_new = logged.len() < LINES_MAX && !logged.contains_key(&key);
        if is_new {
            logged.insert(key, now);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_and_floods_are_suppressed_for_one_window() {
        let (log, now) = (RejectionLog::default(), Instant::now());
        let rejection = ["10.0.0.1:5051", "", "authentication failed"];
        assert!(log.admits(rejection, now));
        assert!(!log.admits(rejection, now + WINDOW / 2));
        let flood = (0..1000).filter(|n| log.admits([&n.to_string(), "", ""], now));
        assert_eq!(flood.count(), LINES_MAX - 1);
        assert!(log.admits(rejection, now + WINDOW));
    }
}
