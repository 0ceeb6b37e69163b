//! Decides how long a busy leader collects requests before its next batch. An entry costs far more than a command.

use std::time::{Duration, Instant};

/// During a flood of requests that need no response, a batch stays open until none has arrived for this long.
const FLOOD_GAP: Duration = Duration::from_millis(3);
/// Maximum interval between batches during a flood.
const FLOOD_INTERVAL: Duration = Duration::from_millis(25);
/// Maximum interval between batches while earlier ones are in flight, so that slow links stay pipelined.
const PIPELINE_INTERVAL: Duration = Duration::from_millis(10);
/// See [`Pacer::hold`].
const HOLD: Duration = Duration::from_millis(10);

/// The load at which a flood begins. Each request without a response adds 1.
const FLOOD: f64 = 24.0;
/// The load that drains per second.
const DRAIN_RATE: f64 = 500.0;
/// The load that an awaited request removes: more than one task causes, so sequential launches are never delayed.
const AWAITED_CREDIT: f64 = 10.0;
/// After a batch of this many requests, the next one waits for its commit.
const LARGE_BATCH: usize = 16;

#[derive(Debug)]
pub(super) struct Pacer {
    last_batch: Instant,
    last_size: usize,
    load: f64,
    /// Since when the open batch has been [held](Self::hold).
    held_since: Option<Instant>,
}

impl Pacer {
    pub(super) fn new(now: Instant) -> Self {
        Self { last_batch: now, last_size: 0, load: 0.0, held_since: None }
    }

    /// Records a batch of `size` requests, of which clients wait for `awaited`.
    pub(super) fn record(&mut self, now: Instant, size: usize, awaited: usize) {
        let remaining = (self.load - (now - self.last_batch).as_secs_f64() * DRAIN_RATE).max(0.0);
        let load = remaining + (size - awaited) as f64 - awaited as f64 * AWAITED_CREDIT;
        *self = Self { last_size: size, load: load.clamp(0.0, 2.0 * FLOOD), ..Self::new(now) };
    }

    /// Returns how long a batch of requests that nothing depends on may still wait for one that needs a commit.
    pub(super) fn hold(&mut self, now: Instant) -> Duration {
        HOLD.saturating_sub(now - *self.held_since.get_or_insert(now))
    }

    /// Returns how long the open batch may wait for another request.
    pub(super) fn delay(&self, now: Instant, in_flight: u64, is_awaited: bool) -> Duration {
        let is_flood = self.load >= FLOOD && !is_awaited;
        let window = if is_flood || self.last_size >= LARGE_BATCH { 1 } else { 2 };
        let remaining = |interval: Duration| interval.saturating_sub(now - self.last_batch);
        let for_commit = (in_flight >= window).then(|| remaining(PIPELINE_INTERVAL));
        let for_flood = is_flood.then(|| remaining(FLOOD_INTERVAL).min(FLOOD_GAP));
        for_commit.max(for_flood).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends 200 single requests, of which every `nth` is awaited.
    fn after(gap_us: u64, nth: usize) -> (Pacer, Instant) {
        let mut now = Instant::now();
        let mut pacer = Pacer::new(now);
        for number in 1..=200_usize {
            now += Duration::from_micros(gap_us);
            pacer.record(now, 1, number.is_multiple_of(nth).into());
        }
        (pacer, now)
    }

    #[test]
    fn quiet_clusters_and_sequential_launches_do_not_wait() {
        for (pacer, now) in [after(5_000, 999), after(100, 9)] {
            assert_eq!(pacer.delay(now, 1, false), Duration::ZERO);
        }
    }

    #[test]
    fn each_batch_is_held_for_a_limited_time() {
        let (mut pacer, now) = after(5_000, 999);
        assert_eq!(pacer.hold(now + HOLD), HOLD);
        assert_eq!(pacer.hold(now + HOLD * 3 / 2), HOLD / 2);
        assert_eq!(pacer.hold(now + HOLD * 2), Duration::ZERO);
        pacer.record(now + HOLD * 2, 1, 0);
        assert_eq!(pacer.hold(now + HOLD * 3), HOLD);
    }

    #[test]
    fn a_flood_is_batched_until_a_client_waits() {
        let (pacer, now) = after(1_000, 999);
        assert_eq!(pacer.delay(now, 0, false), FLOOD_GAP);
        assert_eq!(pacer.delay(now + PIPELINE_INTERVAL, 0, false), FLOOD_GAP);
        assert_eq!(pacer.delay(now, 1, true), Duration::ZERO);
        assert_eq!(pacer.delay(now, 2, true), PIPELINE_INTERVAL);
        assert_eq!(pacer.delay(now + FLOOD_INTERVAL, 7, false), Duration::ZERO);
    }
}
