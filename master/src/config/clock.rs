//! The system clock.

use std::time::{SystemTime, UNIX_EPOCH};

use journal::runtime;
use statemachine::Time;

/// Reads this host's clock. Decisions use the leader's clock instead, which follows the majority of the masters.
pub(crate) fn wall() -> Time {
    unix_time(runtime::wall_clock())
}

pub(crate) fn unix_time(time: SystemTime) -> Time {
    Time(time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64))
}
