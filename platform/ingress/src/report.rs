//! What proxies report: the instances that still have requests, and the traffic of each service.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::config::Version;
use crate::requests::Requests;

/// The upper bounds of the latency histogram, in microseconds. A last bucket has no bound.
pub const LATENCY_BOUNDS_US: [u64; 13] = [
    1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000,
];

/// Counts responses, and the time until their headers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// By the first digit of the status, from 1 to 5.
    pub responses: [u64; 5],
    /// By [`LATENCY_BOUNDS_US`]. Each response is in one bucket.
    pub latencies: [u64; LATENCY_BOUNDS_US.len() + 1],
    pub latency_sum_us: u64,
}

impl Traffic {
    /// Counts one response.
    pub fn record(&mut self, status: u16, latency_us: u64) {
        self.responses[usize::from((status / 100).clamp(1, 5)) - 1] += 1;
        self.latencies[LATENCY_BOUNDS_US.partition_point(|it| *it < latency_us)] += 1;
        self.latency_sum_us += latency_us;
    }

    /// Returns the number of responses.
    pub fn requests(&self) -> u64 {
        self.responses.iter().fold(0, |sum, it| sum.saturating_add(*it))
    }

    /// Returns the number of responses with a 5xx status.
    pub fn errors(&self) -> u64 {
        self.responses[4]
    }

    /// Adds other counts.
    pub fn add(&mut self, other: &Self) {
        self.combine(other, u64::saturating_add);
    }

    /// Returns what was counted after `earlier`.
    #[must_use]
    pub fn since(mut self, earlier: &Self) -> Self {
        self.combine(earlier, u64::saturating_sub);
        self
    }

    /// Estimates the latency in milliseconds that a share of the responses stays below.
    pub fn quantile_ms(&self, share: f64) -> Option<f64> {
        let (mut rank, mut lower) = (self.requests() as f64 * share, 0.0);
        for (count, upper) in self.latencies.iter().zip(LATENCY_BOUNDS_US) {
            let (count, upper) = (*count as f64, upper as f64 / 1000.0);
            if count > 0.0 && rank <= count {
                return Some(lower + (upper - lower) * rank / count);
            }
            (rank, lower) = (rank - count, upper);
        }
        (self.requests() > 0).then_some(lower)
    }

    fn combine(&mut self, other: &Self, operation: fn(u64, u64) -> u64) {
        let own = self.responses.iter_mut().chain(&mut self.latencies);
        for (own, other) in own.zip(other.responses.iter().chain(&other.latencies)) {
            *own = operation(*own, *other);
        }
        self.latency_sum_us = operation(self.latency_sum_us, other.latency_sum_us);
    }
}

/// A service, an instance, and its requests and errors. The instance is empty for requests that reached none.
pub type InstanceCounts = Vec<(String, String, [u64; 2])>;

/// The state of one proxy, and its traffic since it was last asked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Activity {
    /// The instances that have left the configuration and still have requests.
    pub busy: BTreeSet<String>,
    /// By service id.
    pub traffic: BTreeMap<String, Traffic>,
    pub instances: InstanceCounts,
    pub connections: usize,
    /// The number of connections that were closed for lack of memory.
    pub shed: u64,
    pub requests: Requests,
}

impl Activity {
    /// Adds the activity of another proxy or thread.
    pub fn merge(&mut self, other: Self) {
        self.busy.extend(other.busy);
        self.instances.extend(other.instances);
        self.connections += other.connections;
        self.shed += other.shed;
        self.requests.merge(other.requests);
        for (service, traffic) in other.traffic {
            self.traffic.entry(service).or_default().add(&traffic);
        }
    }
}

/// The state of all proxies of an agent. The leader may miss reports, so counts are cumulative.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The configuration that all of them use.
    pub version: Option<Version>,
    /// The instances that are not in that configuration and still have requests.
    pub busy: BTreeSet<String>,
    /// The services with recent requests.
    pub traffic: BTreeMap<String, Tally>,
    pub connections: usize,
    /// The ports that are open.
    pub ports: Vec<u16>,
    /// Why a port is not open or no proxy runs, and whether one has recently crashed or lacked memory.
    pub problems: Vec<String>,
}

/// The traffic of a service since some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// Differs whenever counting starts again.
    pub epoch: u64,
    pub traffic: Traffic,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_interpolated_within_buckets() {
        let mut traffic = Traffic::default();
        assert_eq!(traffic.quantile_ms(0.5), None);
        (0..10).for_each(|_| traffic.record(200, 7_000));
        let earlier = traffic;
        assert_eq!(traffic.quantile_ms(0.5), Some(7.5));
        traffic.record(999, 60_000_000);
        assert_eq!(traffic.quantile_ms(0.99), Some(10_000.0));
        assert_eq!((traffic.since(&earlier).requests(), traffic.errors()), (1, 1));
    }
}
