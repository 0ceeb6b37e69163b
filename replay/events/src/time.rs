//! Formats the times of events.

use std::time::{Duration, UNIX_EPOCH};

use statemachine::Time;

/// The last time that can be formatted: the end of the year 9999.
const LAST_MS: u64 = 253_402_300_799_999;

/// Formats a time as RFC 3339 in UTC, such as `2026-11-20T14:02:03.004Z`.
pub fn moment_text(time: Time) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(time.0.min(LAST_MS));
    humantime::format_rfc3339_millis(time).to_string()
}
