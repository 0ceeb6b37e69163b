//! The system clock.

use std::time::UNIX_EPOCH;

use journal::runtime;
use statemachine::Time;

/// Reads this host's clock. Decisions use the leader's clock instead, which follows the majority of the masters.
pub(crate) fn wall() -> Time {
    let since = runtime::wall_clock().duration_since(UNIX_EPOCH);
    Time(since.map_or(0, |since| since.as_millis() as u64))
}
