//! Logs why registration with a master fails, without repeating the line on every retry.

use std::collections::HashMap;
use std::error::Error;
use std::time::{Duration, Instant};

/// How long a cause is not logged again for the same master.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// The recently logged failures, by master and cause.
#[derive(Debug, Default)]
pub(super) struct FailureLog(HashMap<(String, String), Instant>);

impl FailureLog {
    pub(super) fn log(&mut self, master: &str, cause: &str) {
        if self.is_due(master, cause) {
            tracing::warn!(master, cause, "cannot register with master; retrying");
        }
    }

    /// Returns whether to log this cause now, and if so starts its interval.
    pub(super) fn is_due(&mut self, master: &str, cause: &str) -> bool {
        self.0.retain(|_, logged| logged.elapsed() < REPEAT_INTERVAL);
        let before = self.0.len();
        self.0.entry((master.to_owned(), cause.to_owned())).or_insert_with(Instant::now);
        self.0.len() > before
    }
}

/// Describes a failed call with its root cause, such as a DNS, TCP or TLS error.
pub(super) fn cause(status: &tonic::Status) -> String {
    match std::iter::successors(status.source(), |&error| error.source()).last() {
        Some(root) => format!("{}: {root}", status.message()),
        None => format!("{:?}: {}", status.code(), status.message()),
    }
}
