//! Adds up the traffic that agents report to the leader.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use task_samples::api::{FAILING_ERRORS_MIN, is_failing};

use crate::report::{Tally, Traffic};

/// The period of [`Statistics::recent`].
const WINDOW: Duration = Duration::from_secs(60);
/// The resolution of that period.
const SLOT: Duration = Duration::from_secs(5);

/// How long a service stays flagged if too few later requests show whether it has recovered.
const FAILURE_RETENTION: Duration = Duration::from_secs(3600);

/// A service hangs if this many requests in a row have failed, and their clients have waited this long in total.
const HANGING_ERRORS_MIN: u64 = 2;
const HANGING_WAIT_US: u64 = 6_000_000;
/// A flagged service is recovering once it has had no error for this long, and some requests have succeeded.
const RECOVERY: Duration = Duration::from_secs(3);

/// The traffic of each service.
#[derive(Debug, Default)]
pub struct Statistics {
    /// The latest tallies of each agent.
    seen: BTreeMap<u32, BTreeMap<String, Tally>>,
    services: BTreeMap<String, Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    total: Traffic,
    /// Oldest first.
    slots: VecDeque<(Instant, Traffic)>,
    failure: Option<Failure>,
    /// The failed requests since the last success, with the time of the latest.
    streak: Option<(Traffic, Instant)>,
}

/// A time in which a service's requests fail.
#[derive(Clone, Copy, Debug)]
struct Failure {
    /// The total traffic before it.
    before: Traffic,
    last_error_at: Instant,
    /// The number of requests since then.
    successes: u64,
}

impl Counts {
    /// Flags the service or clears its flag, after its slots have gained requests.
    fn assess(&mut self, gain: &Traffic, now: Instant) {
        let mut minute = Traffic::default();
        self.slots.iter().for_each(|(_, it)| minute.add(it));
        self.failure.take_if(|it| now.duration_since(it.last_error_at) >= FAILURE_RETENTION);
        let earlier = self.streak.take().filter(|(_, at)| now.duration_since(*at) < WINDOW);
        let mut streak = earlier.map_or_default(|(it, _)| it);
        streak.add(gain);
        self.streak = (gain.errors() == gain.requests()).then_some((streak, now));
        // Clients that wait send few requests, which the minute's earlier successes would outweigh.
        let hangs = self.streak.is_some()
            && streak.errors() >= HANGING_ERRORS_MIN
            && streak.latency_sum_us >= HANGING_WAIT_US;
        let is_bad = hangs || is_failing(minute.requests(), minute.errors());
        if !is_bad && minute.requests() - minute.errors() >= FAILING_ERRORS_MIN {
            self.failure = None;
        } else if gain.errors() > 0 && (is_bad || self.failure.is_some()) {
            let before = self.total.since(if hangs { &streak } else { &minute });
            let before = self.failure.map_or(before, |it| it.before);
            self.failure = Some(Failure { before, last_error_at: now, successes: 0 });
        } else if let Some(failure) = &mut self.failure {
            failure.successes += gain.requests();
        }
    }
}

impl Statistics {
    /// Counts what an agent's tallies have gained. Its first ones may have been counted by another leader, and are not.
    pub fn observe(&mut self, agent: u32, tallies: BTreeMap<String, Tally>, now: Instant) {
        let earlier = self.seen.remove(&agent);
        for (service, tally) in &tallies {
            let Some(earlier) = &earlier else { break };
            let same = earlier.get(service).filter(|it| it.epoch == tally.epoch);
            let gain = same.map_or(tally.traffic, |it| tally.traffic.since(&it.traffic));
            let counts = self.services.entry(service.clone()).or_default();
            counts.total.add(&gain);
            counts.slots.retain(|(at, _)| now.duration_since(*at) < WINDOW);
            match counts.slots.back_mut() {
                Some((at, slot)) if now.duration_since(*at) < SLOT => slot.add(&gain),
                _ => counts.slots.push_back((now, gain)),
            }
            if gain.requests() > 0 {
                counts.assess(&gain, now);
            }
        }
        self.seen.insert(agent, tallies);
    }

    /// Prunes the agents and services that no longer exist.
    pub fn retain(&mut self, has_agent: impl Fn(u32) -> bool, has_service: impl Fn(&str) -> bool) {
        self.seen.retain(|agent, _| has_agent(*agent));
        self.services.retain(|service, _| has_service(service));
    }

    /// Returns all counted traffic of a service.
    pub fn total(&self, service: &str) -> Traffic {
        self.services.get(service).map_or_default(|it| it.total)
    }

    /// Returns the traffic since a service's requests began to fail, unless later ones have succeeded.
    pub fn failing(&self, service: &str, now: Instant) -> Option<Traffic> {
        let counts = self.services.get(service)?;
        let failure =
            counts.failure.filter(|it| now.duration_since(it.last_error_at) < FAILURE_RETENTION)?;
        Some(counts.total.since(&failure.before))
    }

    /// Returns whether the latest requests of a [failing](Self::failing) service have succeeded.
    pub fn is_recovering(&self, service: &str, now: Instant) -> bool {
        self.services
            .get(service)
            .and_then(|it| it.failure)
            .is_some_and(|it| it.successes > 0 && now.duration_since(it.last_error_at) >= RECOVERY)
    }

    /// Iterates over the [failing](Self::failing) services.
    pub fn all_failing(&self, now: Instant) -> impl Iterator<Item = (&str, Traffic)> {
        self.services.keys().filter_map(move |it| Some((it.as_str(), self.failing(it, now)?)))
    }

    /// Returns a service's traffic of the last minute.
    pub fn recent(&self, service: &str, now: Instant) -> Traffic {
        let (slots, mut sum) = (self.services.get(service).map(|it| &it.slots), Traffic::default());
        let current =
            slots.into_iter().flatten().filter(|(at, _)| now.duration_since(*at) < WINDOW);
        current.for_each(|(_, it)| sum.add(it));
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_flagged_until_its_requests_succeed_again() {
        let (mut statistics, start) = (Statistics::default(), Instant::now());
        let mut traffic = Traffic::default();
        for (second, status, count, expected) in [
            (0, 200, 0, None),
            (1, 200, 200, None),
            (2, 502, 5, None),
            (100, 502, 30, Some(30)),
            (400, 502, 1, Some(31)),
            (500, 200, 1, Some(31)),
            (501, 200, 4, None),
            (600, 503, 5, Some(5)),
            (4200, 200, 0, None),
        ] {
            let now = start + Duration::from_secs(second);
            (0..count).for_each(|_| traffic.record(status, 1));
            statistics.observe(1, [("/a".into(), Tally { epoch: 1, traffic })].into(), now);
            assert_eq!(statistics.failing("/a", now).map(|it| it.errors()), expected, "{second}");
        }
    }

    #[test]
    fn a_flagged_service_recovers_with_its_first_successes() {
        let (mut statistics, start) = (Statistics::default(), Instant::now());
        let mut traffic = Traffic::default();
        for (second, status, count, expected) in [
            (0, 200, 0, false),
            (1, 502, 9, false),
            (2, 200, 1, false),
            (4, 200, 1, true),
            (5, 502, 1, false),
            (30, 200, 0, false),
        ] {
            let now = start + Duration::from_secs(second);
            (0..count).for_each(|_| traffic.record(status, 1));
            statistics.observe(1, [("/a".into(), Tally { epoch: 1, traffic })].into(), now);
            assert_eq!(statistics.is_recovering("/a", now), expected, "{second}");
        }
    }

    #[test]
    fn a_few_slow_failures_in_a_row_flag_a_busy_service() {
        let (mut statistics, start) = (Statistics::default(), Instant::now());
        let mut traffic = Traffic::default();
        for (second, status, count, latency_s, expected) in [
            (0, 200, 0, 0, None),
            (1, 200, 1000, 0, None),
            (2, 500, 4, 0, None),
            (3, 200, 1, 0, None),
            (13, 504, 1, 10, None),
            (16, 504, 1, 3, Some(2)),
            (19, 504, 1, 3, Some(3)),
            (20, 200, 1, 0, None),
        ] {
            let now = start + Duration::from_secs(second);
            (0..count).for_each(|_| traffic.record(status, latency_s * 1_000_000));
            statistics.observe(1, [("/a".into(), Tally { epoch: 1, traffic })].into(), now);
            assert_eq!(statistics.failing("/a", now).map(|it| it.errors()), expected, "{second}");
        }
    }

    #[test]
    fn each_request_counts_once_despite_repeated_reports_and_restarts() {
        let (mut statistics, now) = (Statistics::default(), Instant::now());
        for (agent, epoch, count) in
            [(1, 1, 100), (1, 1, 103), (1, 1, 103), (2, 1, 0), (2, 1, 10), (1, 2, 5)]
        {
            let mut traffic = Traffic::default();
            (0..count).for_each(|_| traffic.record(200, 1));
            statistics.observe(agent, [("/a".into(), Tally { epoch, traffic })].into(), now);
        }
        assert_eq!(statistics.total("/a").requests(), 18);
        assert_eq!(statistics.recent("/a", now + SLOT).requests(), 18);
        assert_eq!(statistics.recent("/a", now + WINDOW).requests(), 0);
    }
}
