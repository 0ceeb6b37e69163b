//! A clock step never reaches the journal: its time is ahead by no more than a lasting error of the masters' clocks.

use statemachine::Time;

use super::{Violation, require};

/// The error of a reading from a peer's clock, which is at most one round trip.
const READING_ERROR_MS: u64 = 2_500;

/// The error of the journal's time.
#[derive(Debug, Default)]
pub struct JournalTime {
    allowed_ms: u64,
    is_ahead: bool,
}

impl JournalTime {
    /// Records a lasting clock error, which the masters may accept.
    pub fn allow_ahead(&mut self, ahead_ms: u64) {
        self.allowed_ms = self.allowed_ms.max(ahead_ms);
    }

    /// Checks the time of an entry that was committed at the true time `now`. Returns a line for the trace if the
    /// journal has become wrong or correct.
    pub fn committed(&mut self, at: Time, now: Time) -> Result<Option<&'static str>, Violation> {
        let ahead_ms = at.since_ms(now);
        require(
            ahead_ms <= self.allowed_ms + READING_ERROR_MS,
            "one wrong clock has no effect",
            || format!("the journal is {ahead_ms} ms ahead"),
        )?;
        let is_ahead = ahead_ms > READING_ERROR_MS;
        let line =
            if is_ahead { "the journal is ahead" } else { "the journal's time has converged" };
        Ok((std::mem::replace(&mut self.is_ahead, is_ahead) != is_ahead).then_some(line))
    }
}
