//! The ingress's proxies, which follow the committed state late and lose contact. Every service counts as routed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use controllers::ingress::proxies::{Proxy, Version};
use controllers::ingress::withdrawals::Withdrawn;
use journal::runtime;
use scheduler_core::State;
use scheduler_core::model::{Path, Uuid};

use crate::rng::Rng;

/// The documented time after which the leader stops waiting for a proxy that is out of contact.
const ABSENCE_MAX: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct Proxies {
    pub(super) version: Version,
    /// The tokens of the challenges in that version.
    pub(super) challenges: BTreeSet<String>,
    /// The first version of every challenge so far.
    first_versions: BTreeMap<String, Version>,
    withdrawn: BTreeMap<(Path, Uuid), (Version, Instant)>,
    hosts: [Host; 2],
}

#[derive(Debug, Default)]
struct Host {
    version: Version,
    challenges: BTreeSet<String>,
    absent_since: Option<Instant>,
}

impl Proxies {
    /// Renders the configuration, and returns whether it has changed.
    pub(super) fn publish(&mut self, state: &State) -> bool {
        let next = Version { serial: self.version.serial + 1, ..self.version };
        let orders = state.platform.ingress.orders.values();
        let challenges: BTreeSet<String> =
            orders.filter_map(|order| Some(order.challenge.as_ref()?.token.clone())).collect();
        let mut withdrawn = BTreeMap::new();
        for service in state.services.values() {
            for instance in
                service.instances.values().filter(|instance| instance.stopping.is_some())
            {
                let key = (service.id.clone(), instance.id);
                let first = self.withdrawn.get(&key).copied().unwrap_or((next, runtime::now()));
                withdrawn.insert(key, first);
            }
        }
        if challenges == self.challenges && withdrawn == self.withdrawn {
            return false;
        }
        for token in &challenges {
            self.first_versions.entry(token.clone()).or_insert(next);
        }
        (self.version, self.challenges, self.withdrawn) = (next, challenges, withdrawn);
        true
    }

    /// Lets proxies that are behind catch up or lose contact. Returns whether a report has changed.
    pub(super) fn tick(&mut self, is_healed: bool, rng: &mut Rng) -> bool {
        let mut is_changed = false;
        for host in self.hosts.iter_mut().filter(|host| host.version < self.version) {
            if is_healed || rng.chance(if host.absent_since.is_some() { 30 } else { 700 }) {
                *host = Host {
                    version: self.version,
                    challenges: self.challenges.clone(),
                    absent_since: None,
                };
                is_changed = true;
            } else if host.absent_since.is_none() && rng.chance(50) {
                (host.absent_since, is_changed) = (Some(runtime::now()), true);
            }
        }
        is_changed
    }

    pub(super) fn reports(&self) -> Vec<Proxy> {
        let report = |host: &Host| Proxy {
            version: Some(host.version),
            busy: BTreeSet::new(),
            absent_ms: host.absent_since.map(age_ms),
        };
        self.hosts.iter().map(report).collect()
    }

    pub(super) fn withdrawn(&self) -> Vec<Withdrawn> {
        let all = self.withdrawn.clone().into_iter();
        all.map(|((service, instance), (version, at))| Withdrawn {
            service,
            instance,
            version,
            age_ms: age_ms(at),
        })
        .collect()
    }

    /// Returns whether a request that reaches any one proxy finds a challenge.
    pub(super) fn serves(&self, token: &str, rng: &mut Rng) -> bool {
        rng.pick(&self.hosts).is_some_and(|host| host.challenges.contains(token))
    }

    /// Returns whether a challenge has reached every proxy that is worth waiting for.
    pub(super) fn have_received(&self, token: &str) -> bool {
        self.hosts.iter().all(|host| {
            self.first_versions.get(token).is_some_and(|first| host.version >= *first)
                || host.absent_since.is_some_and(|since| runtime::elapsed(since) >= ABSENCE_MAX)
        })
    }
}

fn age_ms(since: Instant) -> u64 {
    runtime::elapsed(since).as_millis() as u64
}
