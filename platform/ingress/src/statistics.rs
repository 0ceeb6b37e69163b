//! Adds up the traffic that agents report to the leader.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use crate::report::{Tally, Traffic};

/// The period of [`Statistics::recent`].
const WINDOW: Duration = Duration::from_secs(60);
/// The resolution of that period.
const SLOT: Duration = Duration::from_secs(5);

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
        self.services.get(service).map(|it| it.total).unwrap_or_default()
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
