//! Estimates the true time from the members' system clocks, so that one wrong clock has no effect. Readings and the
//! monotonic time are parameters.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Clocks that differ by at most this much agree.
pub(crate) const TOLERANCE: Duration = Duration::from_secs(5);
/// A larger change of the estimate is a step.
const STEP_THRESHOLD: Duration = Duration::from_secs(30);
/// How long a step must persist before it is accepted.
const STEP_CONFIRMATION: Duration = Duration::from_secs(300);
/// Bounds readings from peers, so that no arithmetic on them overflows. It is over 30,000 years.
const MICROS_MAX: u128 = 1 << 60;

/// A system clock, as its value in microseconds at the estimator's origin. The value is constant while the clock runs
/// at the rate of the monotonic clock, so readings from different moments can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reading(i64);

impl Reading {
    pub(crate) fn distance(self, other: Self) -> Duration {
        Duration::from_micros(self.0.abs_diff(other.0))
    }

    /// Returns the seconds by which this clock is ahead of `other`; negative if it is behind.
    pub(crate) fn seconds_ahead_of(self, other: Self) -> f64 {
        (self.0 - other.0) as f64 / 1e6
    }

    fn agrees_with(self, other: Self) -> bool {
        self.distance(other) <= TOLERANCE
    }

    fn nearest(self, readings: &[Self]) -> Option<Self> {
        readings.iter().copied().min_by_key(|reading| reading.distance(self))
    }
}

/// The time that a majority of the voters agrees on, continued by the monotonic clock.
#[derive(Clone, Debug)]
pub(crate) struct ClockEstimator {
    origin: Instant,
    agreed: Option<Reading>,
    /// The latest readings, as long as no majority has ever agreed.
    disputed: Vec<Reading>,
    /// An unconfirmed step, and when it was first seen.
    step: Option<(Reading, Instant)>,
}

impl ClockEstimator {
    /// Creates an estimator, which continues from `agreed` if an earlier process left an estimate.
    pub(crate) fn new(now: Instant, agreed: Option<SystemTime>) -> Self {
        let mut estimator = Self { origin: now, agreed: None, disputed: Vec::new(), step: None };
        estimator.agreed = agreed.map(|time| estimator.reading(time, now));
        estimator
    }

    /// Converts the time that a clock showed at `at`.
    pub(crate) fn reading(&self, time: SystemTime, at: Instant) -> Reading {
        let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Reading(micros(since_epoch) - micros(at.saturating_duration_since(self.origin)))
    }

    /// Returns the time that a clock shows at `at`.
    pub(crate) fn time(&self, reading: Reading, at: Instant) -> SystemTime {
        let since_epoch = reading.0 + micros(at.saturating_duration_since(self.origin));
        UNIX_EPOCH + Duration::from_micros(since_epoch.try_into().unwrap_or(0))
    }

    pub(crate) fn agreed(&self) -> Option<Reading> {
        self.agreed
    }

    /// Returns the agreed clock. Without one, it returns the clock that is nearest to `last_known`.
    pub(crate) fn best(&self, last_known: Reading) -> Option<Reading> {
        self.agreed.or_else(|| last_known.nearest(&self.disputed))
    }

    /// Takes one round of readings from some of the `voters`. The first reading that a majority agrees with is
    /// used, so a member whose own comes first follows its own clock as long as that is right.
    pub(crate) fn update(&mut self, readings: &[Reading], voters: usize, now: Instant) {
        let support =
            |it: &Reading| readings.iter().filter(|other| it.agrees_with(**other)).count();
        let majority = readings.iter().copied().find(|it| support(it) > voters / 2);
        let Some(agreed) = self.agreed else {
            (self.agreed, self.disputed) = (majority, readings.to_vec());
            return;
        };
        let Some(candidate) = majority.or_else(|| agreed.nearest(readings)) else { return };
        let pending = self.step.take().filter(|(step, _)| step.agrees_with(candidate));
        let since = pending.map_or(now, |(_, since)| since);
        let is_confirmed = now.saturating_duration_since(since) >= STEP_CONFIRMATION;
        if is_confirmed || candidate.distance(agreed) <= STEP_THRESHOLD {
            self.agreed = Some(candidate);
        } else {
            self.step = Some((candidate, since));
        }
    }
}

fn micros(duration: Duration) -> i64 {
    duration.as_micros().min(MICROS_MAX) as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRUE: i64 = 1_800_000_000;
    const MONTH: i64 = 30 * 86_400;

    fn clock(offset_s: i64) -> Reading {
        Reading((TRUE + offset_s) * 1_000_000)
    }

    /// Runs rounds of (seconds since the start, offsets of the responding clocks). Returns the estimate's offset for
    /// a journal whose last entry is a minute old.
    fn estimate(voters: usize, rounds: &[(u64, &[i64])]) -> Option<i64> {
        let start = Instant::now();
        let mut estimator = ClockEstimator::new(start, None);
        for (at_s, offsets) in rounds {
            let readings: Vec<_> = offsets.iter().copied().map(clock).collect();
            estimator.update(&readings, voters, start + Duration::from_secs(*at_s));
        }
        estimator.best(clock(-60)).map(|best| best.0 / 1_000_000 - TRUE)
    }

    #[test]
    fn a_member_uses_its_own_clock_only_if_a_majority_agrees() {
        assert_eq!(estimate(3, &[]), None);
        assert_eq!(estimate(3, &[(0, &[2, 0, MONTH])]), Some(2));
        for wrong in [6, MONTH, -MONTH] {
            assert_eq!(estimate(3, &[(0, &[wrong, 0, 0])]), Some(0));
            assert_eq!(estimate(5, &[(0, &[wrong, wrong, 0, 0, 0])]), Some(0));
        }
    }

    #[test]
    fn without_a_majority_the_clock_nearest_to_the_last_known_time_is_used() {
        for wrong in [MONTH, -MONTH] {
            assert_eq!(estimate(3, &[(0, &[wrong, 0])]), Some(0));
            assert_eq!(estimate(3, &[(0, &[0, 0]), (5, &[wrong, 1]), (900, &[wrong, 1])]), Some(1));
        }
    }

    #[test]
    fn a_step_in_either_direction_is_accepted_only_after_five_minutes() {
        for step in [MONTH, -MONTH] {
            assert_eq!(estimate(1, &[(0, &[0]), (5, &[step]), (304, &[step])]), Some(0));
            assert_eq!(estimate(1, &[(0, &[0]), (5, &[step]), (305, &[step])]), Some(step));
            let interrupted: [(u64, &[i64]); 4] =
                [(0, &[0]), (5, &[step]), (9, &[0]), (305, &[step])];
            assert_eq!(estimate(1, &interrupted), Some(0));
        }
        assert_eq!(estimate(1, &[(0, &[0]), (5, &[30])]), Some(30), "a small change is no step");
    }

    #[test]
    fn an_estimate_from_an_earlier_process_outweighs_a_stepped_clock() {
        let (start, time) = (Instant::now(), UNIX_EPOCH + Duration::from_secs(TRUE as u64));
        let mut estimator = ClockEstimator::new(start, Some(time));
        estimator.update(&[clock(MONTH)], 1, start);
        let later = Duration::from_secs(7);
        let estimate = estimator.agreed().map(|agreed| estimator.time(agreed, start + later));
        assert_eq!(estimate, Some(time + later));
    }
}
