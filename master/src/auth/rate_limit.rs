//! Rate limits for scheduler calls, per principal and per namespace.
//!
//! Calls are admitted at even intervals. An early call is queued. If the queue is full, the call is
//! rejected with a retry delay, and the scheduler stays subscribed.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::config::{Rate, RateLimits};

/// Maximum number of queued calls per principal.
const QUEUED_MAX: u64 = 16_384;

/// The rate of a namespace's calls, unless `--rate-limits` names its principal.
const NAMESPACE_CALLS: Rate = Rate { interval: Duration::from_millis(1), capacity: Some(5000) };
/// The rate of those of its calls that are [expensive](Cost::is_expensive).
const NAMESPACE_EXPENSIVE_CALLS: Rate =
    Rate { interval: Duration::from_millis(20), capacity: Some(250) };
/// The bytes of a namespace's call that count as a further call.
const SLOT_BYTES: usize = 2048;
/// This many of a namespace's acknowledgements count as one call. A task needs three, which its launch has already caused.
const ACKNOWLEDGEMENTS_PER_CALL: u64 = 4;

/// What a call costs a namespace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    pub(crate) bytes: usize,
    /// Whether it makes the leader examine all agents, or all tasks of the framework.
    pub(crate) is_expensive: bool,
    pub(crate) is_acknowledgement: bool,
}

/// Spaces the calls of one rate limit. Times are relative to an arbitrary start.
#[derive(Debug)]
struct Limiter {
    interval: u64,
    capacity: u64,
    /// The next free slot, in nanoseconds.
    next: u64,
}

impl Limiter {
    fn new(rate: Rate) -> Self {
        let capacity = rate.capacity.unwrap_or(QUEUED_MAX).min(QUEUED_MAX);
        Self { interval: nanoseconds(rate.interval).max(1), capacity, next: 0 }
    }

    /// Reserves a slot and returns the call's delay.
    ///
    /// # Errors
    /// The queue is full. The error is the time until it has capacity again.
    fn take(&mut self, now: Duration) -> Result<Duration, Duration> {
        self.take_for(now, self.interval)
    }

    /// Like [`Self::take`], for a call that delays the next by `cost` nanoseconds instead of one interval.
    fn take_for(&mut self, now: Duration, cost: u64) -> Result<Duration, Duration> {
        let now = nanoseconds(now);
        let wait = self.next.saturating_sub(now);
        // The first early call waits less than one interval, the second less than two.
        let waiting = wait.div_ceil(self.interval);
        if waiting > self.capacity {
            let queue_time = self.capacity.saturating_mul(self.interval);
            return Err(Duration::from_nanos(wait.saturating_sub(queue_time)));
        }
        self.next = now.saturating_add(wait).saturating_add(cost);
        Ok(Duration::from_nanos(wait))
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Admits calls at the rate of their principal.
#[derive(Debug)]
pub(crate) struct Admission {
    started: Instant,
    named: BTreeMap<String, Option<Mutex<Limiter>>>,
    others: Option<Mutex<Limiter>>,
    /// The limiters of all calls and of the expensive ones, by the principal of a namespace.
    namespaces: Mutex<BTreeMap<String, [Limiter; 2]>>,
}

impl Admission {
    /// Creates the limiters for `--rate-limits`. Without limits, only the calls of namespaces are delayed.
    pub(crate) fn new(limits: Option<&RateLimits>) -> Self {
        let limiter = |rate: &Rate| Mutex::new(Limiter::new(*rate));
        let named = limits.iter().flat_map(|limits| &limits.named);
        Self {
            started: Instant::now(),
            named: named.map(|(name, rate)| (name.clone(), rate.as_ref().map(limiter))).collect(),
            others: limits.and_then(|limits| limits.others.as_ref()).map(limiter),
            namespaces: Mutex::default(),
        }
    }

    /// Waits for the call's slot, and returns whether the call was delayed. Only the calls of a namespace have a `cost`.
    ///
    /// # Errors
    /// The queue is full. The error is the time until it has capacity again.
    pub(crate) async fn admit(
        &self,
        principal: Option<&str>,
        cost: Option<Cost>,
    ) -> Result<bool, Duration> {
        let now = self.started.elapsed();
        let wait = match principal.zip(cost).filter(|(name, _)| !self.named.contains_key(*name)) {
            Some((principal, cost)) => self.take_in_namespace(principal, cost, now),
            None => self.take(principal, now),
        }?;
        if wait.is_zero() {
            return Ok(false);
        }
        tokio::time::sleep(wait).await;
        Ok(true)
    }

    fn take_in_namespace(
        &self,
        principal: &str,
        cost: Cost,
        now: Duration,
    ) -> Result<Duration, Duration> {
        let mut namespaces = self.namespaces.lock().unwrap_or_else(PoisonError::into_inner);
        let limiters = || [NAMESPACE_CALLS, NAMESPACE_EXPENSIVE_CALLS].map(Limiter::new);
        let [all, expensive] = namespaces.entry(principal.to_owned()).or_insert_with(limiters);
        let wait = if cost.is_expensive { expensive.take(now)? } else { Duration::ZERO };
        let share =
            all.interval / if cost.is_acknowledgement { ACKNOWLEDGEMENTS_PER_CALL } else { 1 };
        Ok(all.take_for(now, share + all.interval * (cost.bytes / SLOT_BYTES) as u64)?.max(wait))
    }

    fn take(&self, principal: Option<&str>, now: Duration) -> Result<Duration, Duration> {
        let named = principal.and_then(|principal| self.named.get(principal));
        match named.unwrap_or(&self.others) {
            Some(limiter) => limiter.lock().unwrap_or_else(PoisonError::into_inner).take(now),
            None => Ok(Duration::ZERO),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    fn limiter(capacity: Option<u64>) -> Limiter {
        Limiter::new(Rate { interval: MS(100), capacity })
    }

    /// Makes a call at each time and checks its delay.
    fn check(limiter: &mut Limiter, calls: &[(u64, Result<u64, u64>)]) {
        for (at, expected) in calls {
            let expected = expected.map(MS).map_err(MS);
            assert_eq!(limiter.take(MS(*at)), expected, "at {at} ms");
        }
    }

    #[test]
    fn calls_are_admitted_at_even_intervals() {
        check(&mut limiter(None), &[(5, Ok(0)), (105, Ok(0)), (1000, Ok(0)), (1001, Ok(99))]);
        let together = [(0, Ok(0)), (0, Ok(100)), (0, Ok(200)), (50, Ok(250)), (400, Ok(0))];
        check(&mut limiter(None), &together);
    }

    /// An idle principal accumulates no credit.
    #[test]
    fn there_are_no_bursts() {
        check(&mut limiter(None), &[(0, Ok(0)), (90_000, Ok(0)), (90_000, Ok(100))]);
    }

    #[test]
    fn a_full_queue_rejects_calls_with_a_retry_delay() {
        let mut limiter = limiter(Some(2));
        check(&mut limiter, &[(0, Ok(0)), (0, Ok(100)), (0, Ok(200)), (0, Err(100))]);
        check(&mut limiter, &[(99, Err(1)), (100, Ok(200)), (101, Err(99)), (300, Ok(100))]);
    }

    #[test]
    fn zero_capacity_queues_no_call() {
        check(&mut limiter(Some(0)), &[(0, Ok(0)), (40, Err(60)), (100, Ok(0))]);
    }

    #[test]
    fn the_queue_is_always_bounded() {
        for capacity in [None, Some(u64::MAX)] {
            let mut limiter = limiter(capacity);
            let admitted = (0..2 * QUEUED_MAX).filter(|_| limiter.take(MS(0)).is_ok()).count();
            assert_eq!(admitted as u64, QUEUED_MAX + 1, "{capacity:?}");
        }
    }

    #[test]
    fn a_flood_delays_only_its_own_namespace() {
        let small = Cost { bytes: 200, is_expensive: false, is_acknowledgement: false };
        let (large, expensive) =
            (Cost { bytes: 99 * SLOT_BYTES, ..small }, Cost { is_expensive: true, ..small });
        let acknowledgement = Cost { is_acknowledgement: true, ..small };
        for (cost, expected) in
            [(small, 5001), (acknowledgement, 20_001), (large, 51), (expensive, 251)]
        {
            let admission = Admission::new(None);
            let take = |principal| admission.take_in_namespace(principal, cost, MS(0));
            let waits: Vec<_> = (0..30_000).filter_map(|_| take("namespace:shop").ok()).collect();
            assert_eq!((waits.len(), waits.last()), (expected, Some(&MS(5000))), "{cost:?}");
            assert_eq!(take("namespace:blog"), Ok(MS(0)));
            assert_eq!(admission.take(Some("spark"), MS(0)), Ok(MS(0)));
        }
    }

    /// Principals without a limit of their own share the aggregate default.
    #[test]
    fn each_principal_has_its_own_rate() {
        let limits = r#"{"limits":[{"principal":"slow","qps":1,"capacity":1},{"principal":"free"}],
            "aggregate_default_qps":10,"aggregate_default_capacity":0}"#;
        let limits: RateLimits = limits.parse().expect("limits");
        let admission = Admission::new(Some(&limits));
        for (at, principal, expected) in [
            (0, Some("slow"), Ok(0)),
            (0, Some("a"), Ok(0)),
            (0, Some("b"), Err(100)),
            (0, None, Err(100)),
            (0, Some("free"), Ok(0)),
            (0, Some("free"), Ok(0)),
            (0, Some("slow"), Ok(1000)),
            (0, Some("slow"), Err(1000)),
            (100, None, Ok(0)),
            (100, Some("a"), Err(100)),
        ] {
            let expected = expected.map(MS).map_err(MS);
            assert_eq!(admission.take(principal, MS(at)), expected, "{principal:?} at {at} ms");
        }
        let unlimited = Admission::new(None);
        assert_eq!(unlimited.take(Some("slow"), MS(0)), Ok(MS(0)));
    }
}
