//! Tracks whether a service was on this host before a job, which decides how far that job yields to it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long a service without a container keeps its seniority, as during a restart or an update.
const ABSENCE: Duration = Duration::from_secs(300);
/// How long an evicted service counts as newer than every job, so that a leak does not keep displacing all of them.
const DEMOTION: Duration = Duration::from_hours(24);

/// Containers are identified by numbers that rise with their start times.
#[derive(Debug, Default)]
pub(super) struct Seniority {
    services: BTreeMap<String, Presence>,
    evicted_at: BTreeMap<String, Instant>,
}

#[derive(Debug)]
struct Presence {
    /// The service's first container.
    first: u64,
    /// Its oldest running container, which alone inherits from the first.
    oldest: u64,
    seen_at: Instant,
}

impl Seniority {
    /// Notes the running containers, each with its service.
    pub(super) fn observe(
        &mut self,
        now: Instant,
        containers: impl IntoIterator<Item = (String, u64)>,
    ) {
        self.services.retain(|_, presence| now.duration_since(presence.seen_at) < ABSENCE);
        self.evicted_at.retain(|_, time| now.duration_since(*time) < DEMOTION);
        for (service, number) in containers {
            let presence = self.services.entry(service).or_insert(Presence {
                first: number,
                oldest: number,
                seen_at: now,
            });
            let oldest = if presence.seen_at == now { presence.oldest.min(number) } else { number };
            *presence = Presence { first: presence.first.min(number), oldest, seen_at: now };
        }
    }

    pub(super) fn demote(&mut self, now: Instant, service: String) {
        self.evicted_at.insert(service, now);
    }

    /// Returns the number that a service's container counts as.
    pub(super) fn start_order(&self, service: &str, number: u64) -> u64 {
        match self.services.get(service) {
            _ if self.evicted_at.contains_key(service) => u64::MAX,
            Some(presence) if presence.oldest == number => presence.first,
            _ => number,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_container_inherits_the_seniority_until_an_eviction_or_a_long_absence() {
        let (mut seniority, start) = (Seniority::default(), Instant::now());
        let orders = |seniority: &mut Seniority, seconds, numbers: [u64; 2]| {
            seniority.observe(
                start + Duration::from_secs(seconds),
                numbers.map(|number| ("/db".to_owned(), number)),
            );
            numbers.map(|number| seniority.start_order("/db", number))
        };
        assert_eq!(orders(&mut seniority, 0, [2, 1]), [2, 1]);
        assert_eq!(orders(&mut seniority, 60, [6, 5]), [6, 1]);
        assert_eq!(orders(&mut seniority, 400, [7, 8]), [7, 8]);
        seniority.demote(start, "/db".to_owned());
        assert_eq!(orders(&mut seniority, 410, [7, 8]), [u64::MAX; 2]);
        assert_eq!(orders(&mut seniority, 90_000, [7, 8]), [7, 8]);
    }
}
