//! The leader's clock, which timestamps batches. It never runs backwards, and slews towards the cluster's time.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use journal::{ClusterClock, Journal, runtime};
use statemachine::Time;

use crate::config::clock::{unix_time, wall};

/// Small errors are corrected by changing the rate by one part in this many.
const SLEW_DIVISOR: u32 = 20;
/// A journal that is further ahead than this runs at half speed.
const AHEAD_TOLERANCE: Duration = Duration::from_secs(5);
/// A journal that is further behind than this jumps forward.
const BEHIND_TOLERANCE: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Clock {
    cluster: ClusterClock,
    slew: Slew,
    /// When `slew` began.
    since: Instant,
    /// The monotonic time that this clock has lost by running slowly.
    pub(super) lag: Duration,
}

impl Clock {
    /// Waits for the cluster's time, and starts from it or from `journal`, the time of the last batch, if that is later.
    pub(super) async fn start(cluster: ClusterClock, journal: Time) -> Self {
        let journal = Duration::from_millis(journal.0);
        let target = since_epoch(cluster.wait(UNIX_EPOCH + journal).await);
        let slew = Slew { time: journal.max(target), target };
        slew.log_change(false);
        Self { cluster, slew, since: runtime::now(), lag: Duration::ZERO }
    }

    pub(super) fn now(&self) -> Time {
        Time(self.slew.after(runtime::elapsed(self.since)).as_millis() as u64)
    }

    /// Follows the cluster's current time. Returns `false` if that is too far ahead to slew to. The leader must then
    /// start again, because only its first decision keeps a jump from expiring timeouts.
    pub(super) fn adjust(&mut self) -> bool {
        let now = runtime::now();
        let elapsed = now.saturating_duration_since(self.since);
        let time = self.slew.after(elapsed);
        let Some(target) = self.cluster.now(UNIX_EPOCH + time).map(since_epoch) else {
            return true;
        };
        self.lag += (self.slew.time + elapsed).saturating_sub(time);
        let was_ahead = self.slew.is_ahead();
        (self.slew, self.since) = (Slew { time, target }, now);
        self.slew.log_change(was_ahead);
        let behind = target.saturating_sub(time);
        if behind > BEHIND_TOLERANCE {
            tracing::warn!(
                seconds = behind.as_secs(),
                "the cluster's time has stepped forward; restarting leadership to follow it"
            );
        }
        behind <= BEHIND_TOLERANCE
    }
}

/// The journal's time and the cluster's time at one moment, as Unix time.
#[derive(Clone, Copy, Debug)]
struct Slew {
    time: Duration,
    target: Duration,
}

impl Slew {
    fn is_ahead(self) -> bool {
        self.time > self.target + AHEAD_TOLERANCE
    }

    /// Returns the journal's time after `elapsed` real time.
    fn after(self, elapsed: Duration) -> Duration {
        let slowdown = elapsed / if self.is_ahead() { 2 } else { SLEW_DIVISOR };
        let unadjusted = self.time + elapsed;
        let slowest = unadjusted.saturating_sub(slowdown);
        (self.target + elapsed).clamp(slowest, unadjusted + elapsed / SLEW_DIVISOR)
    }

    fn log_change(self, was_ahead: bool) {
        match (was_ahead, self.is_ahead()) {
            (false, true) => tracing::warn!(
                ahead_secs = self.time.saturating_sub(self.target).as_secs(),
                "the journal's time is ahead of the masters' clocks; it runs at half speed until they catch up"
            ),
            (true, false) => tracing::info!("the journal's time matches the masters' clocks again"),
            _ => {}
        }
    }
}

/// Returns the cluster's time, or this host's while that is unknown.
pub(crate) fn calendar_time(journal: &Journal, last_entry: Time) -> Time {
    let cluster = journal.clock().now(UNIX_EPOCH + Duration::from_millis(last_entry.0));
    cluster.map_or_else(wall, unix_time)
}

fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the journal's time after `elapsed` seconds, if it starts at 1000 and the cluster's time at `target`.
    fn after(target: u64, elapsed: u64) -> u64 {
        let [time, target, elapsed] = [1000, target, elapsed].map(Duration::from_secs);
        Slew { time, target }.after(elapsed).as_secs()
    }

    #[test]
    fn a_journal_that_is_ahead_runs_at_half_speed_until_it_is_correct() {
        assert_eq!([100, 200, 300].map(|elapsed| after(900, elapsed)), [1050, 1100, 1200]);
    }

    #[test]
    fn small_errors_are_slewed_by_five_percent_without_overshoot() {
        assert_eq!(after(1000, 100), 1100);
        assert_eq!([20, 80, 200].map(|elapsed| after(996, elapsed)), [1019, 1076, 1196]);
        assert_eq!([20, 200, 400].map(|elapsed| after(1010, elapsed)), [1021, 1210, 1410]);
    }
}
