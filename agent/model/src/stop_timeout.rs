//! The Docker parameter `stop-timeout`: the grace period of a task without a kill policy.

use std::time::Duration;

use crate::check::LONGEST;

pub const KEY: &str = "stop-timeout";

/// Parses whole seconds. As in Docker, a negative number waits indefinitely.
pub fn parse(value: &str) -> Option<Duration> {
    let seconds = u64::try_from(value.parse::<i64>().ok()?);
    Some(seconds.map_or(LONGEST, Duration::from_secs).min(LONGEST))
}
