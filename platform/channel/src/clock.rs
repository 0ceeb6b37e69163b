//! Compares an agent's clock with the leader's, from rare readings.

use std::time::{Duration, Instant, UNIX_EPOCH};

/// The difference at which an agent's clock is wrong.
const TOLERANCE_MS: u64 = 300_000;
/// An agent sends a new reading once its clock has been set by this much.
const STEP_MS_MIN: u64 = 10_000;

/// A reading of an agent's wall clock, which the monotonic clock of the process that holds it carries forward.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clock {
    /// Milliseconds since the epoch.
    pub wall_ms: u64,
    /// When this process took or received the reading. It is not sent.
    pub taken_at: Option<Instant>,
}

impl Clock {
    /// The maximum interval between readings. Clocks drift by less than a second in this time.
    pub const INTERVAL: Duration = Duration::from_hours(1);

    /// Reads this host's clock.
    pub fn read() -> Self {
        let wall_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        Self { wall_ms, taken_at: Some(Instant::now()) }
    }

    /// Returns whether an agent must replace this reading of its clock by a later one.
    pub fn is_outdated(&self, later: &Self) -> bool {
        self.age(later).is_none_or(|age| {
            age >= Self::INTERVAL || self.advanced(age).abs_diff(later.wall_ms) >= STEP_MS_MIN
        })
    }

    /// Describes the difference from a later reading of the leader's clock, if it is far off.
    pub fn fault(&self, leader: &Self) -> Option<String> {
        let wall_ms = self.advanced(self.age(leader)?);
        let side = if wall_ms < leader.wall_ms { "behind" } else { "ahead of" };
        (wall_ms.abs_diff(leader.wall_ms) > TOLERANCE_MS).then(|| {
            format!(
                "its clock is more than five minutes {side} the leader's; synchronize it with NTP"
            )
        })
    }

    fn age(&self, later: &Self) -> Option<Duration> {
        Some(later.taken_at?.saturating_duration_since(self.taken_at?))
    }

    fn advanced(&self, age: Duration) -> u64 {
        self.wall_ms.saturating_add(age.as_millis() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a reading of minute 600, and one of `minute` that was taken `age` minutes later.
    fn readings(age: u64, minute: u64) -> [Clock; 2] {
        let start = Instant::now();
        [(0, 600), (age, minute)].map(|(age, minute)| Clock {
            wall_ms: minute * 60_000,
            taken_at: Some(start + Duration::from_mins(age)),
        })
    }

    #[test]
    fn only_a_clock_that_is_far_off_is_a_fault() {
        let fault = |age, minute| {
            let [agent, leader] = readings(age, minute);
            agent.fault(&leader)
        };
        assert!(fault(0, 720).is_some_and(|cause| cause.contains("behind")));
        assert!(fault(50, 644).is_some_and(|cause| cause.contains("ahead")));
        assert_eq!([fault(0, 596), fault(0, 604), fault(50, 650)], [None, None, None]);
    }

    #[test]
    fn a_reading_is_replaced_after_a_step_or_an_hour() {
        let outdated = [(59, 659), (60, 660), (5, 606), (5, 604)].map(|(age, minute)| {
            let [earlier, later] = readings(age, minute);
            earlier.is_outdated(&later)
        });
        assert_eq!(outdated, [false, true, true, true]);
        assert!(Clock::default().is_outdated(&Clock::read()));
    }
}
