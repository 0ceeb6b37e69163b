//! Adds up the traffic that an agent's proxies report.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::link::unique;
use crate::report::{Tally, Traffic};

/// How long a service stays in the reports after its last request.
const RETENTION: Duration = Duration::from_secs(30);
/// The maximum number of services in a report, which must fit into one message.
const SERVICES_MAX: usize = 4000;

/// The tally of each service, with the time of its last request.
#[derive(Debug, Default)]
pub(super) struct Tallies(BTreeMap<String, (Tally, Instant)>);

impl Tallies {
    /// Adds new counts, and returns the tallies of the services with recent requests.
    pub(super) fn add(&mut self, counts: BTreeMap<String, Traffic>) -> BTreeMap<String, Tally> {
        let (now, empty) = (Instant::now(), Tally { epoch: unique(), ..Tally::default() });
        self.0.retain(|_, (_, at)| now.duration_since(*at) < RETENTION);
        for (service, traffic) in counts {
            if self.0.len() < SERVICES_MAX || self.0.contains_key(&service) {
                let (tally, at) = self.0.entry(service).or_insert((empty, now));
                tally.traffic.add(&traffic);
                *at = now;
            }
        }
        self.0.iter().map(|(service, (tally, _))| (service.clone(), *tally)).collect()
    }
}
