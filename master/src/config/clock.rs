//! The leader's clock: starts at wall-clock time and then advances monotonically.

use std::time::{Instant, UNIX_EPOCH};

use journal::runtime;
use statemachine::Time;

/// A wall clock that is further behind the journal than this causes a warning.
const SKEW_TOLERATED_MS: u64 = 5_000;

/// A monotonic clock with millisecond resolution.
#[derive(Debug)]
pub(crate) struct Clock {
    base: Time,
    started: Instant,
}

impl Clock {
    /// Starts a clock at the wall-clock time, but not before `journal`, the time of the last batch.
    pub(crate) fn start(journal: Time) -> Self {
        let wall = wall();
        if journal.since_ms(wall) > SKEW_TOLERATED_MS {
            tracing::warn!(
                behind_ms = journal.since_ms(wall),
                "system clock is behind the journal; continuing from the journal's last timestamp"
            );
        }
        Self { base: wall.max(journal), started: runtime::now() }
    }

    /// Returns the current time.
    pub(crate) fn now(&self) -> Time {
        self.base.after_ms(runtime::elapsed(self.started).as_millis() as u64)
    }
}

/// Returns the system time.
pub(crate) fn wall() -> Time {
    let since = runtime::wall_clock().duration_since(UNIX_EPOCH);
    Time(since.map_or(0, |since| since.as_millis() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_does_not_run_behind_the_journal() {
        let future = wall().after_ms(86_400_000);
        assert!(Clock::start(future).now() >= future);
        assert!(Clock::start(Time(0)).now() >= Time(0));
    }
}
