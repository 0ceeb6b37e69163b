//! The continuous test of the links between hosts: its targets, its results, and the choice of what to test next.
//!
//! A host tests a few targets in each round, so the cluster's cost grows with its size and not with the square.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use crate::model::Settings;

/// The prefix of each [`Target`] in the feed, before an agent's number or a master's address.
pub const PREFIX: &str = "links/";
/// The numbers of healthy and of failing targets in one round.
const ROUND_TARGETS: usize = 4;
/// A link is broken after this many consecutive failures.
const FAILURES_MIN: u8 = 3;
/// The maximum number of broken links in a report.
const REPORTED_MAX: usize = 100;

/// A daemon that all agents must reach.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// The name of its host.
    pub name: String,
    /// Its TCP ports.
    pub ports: Vec<SocketAddr>,
    /// The subnet and the MTU of an agent that is on the network.
    pub tunnel: Option<(Ipv4Net, u32)>,
}

/// What is wrong with a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// No response arrives through the tunnel, which uses this UDP port.
    Tunnel(u16),
    /// The tunnel loses packets of this size.
    LargePackets(u32),
    /// No TCP connection can be opened.
    Port(SocketAddr),
}

impl Fault {
    /// Describes the fault of the link between two hosts, with its remedy.
    pub fn describe(self, from: &str, to: &str) -> String {
        match self {
            Self::Tunnel(port) => format!(
                "{from} cannot reach {to} through the tunnel; open UDP port {port} on both hosts"
            ),
            Self::LargePackets(bytes) => format!(
                "packets of {bytes} bytes from {from} to {to} are lost; set the path's MTU with `mesolith network configure --mtu`"
            ),
            Self::Port(address) => format!(
                "{from} cannot connect to {to} at {address}; open TCP port {} there. If that address has changed or is behind \
                 NAT, run `mesolith join` there with --ip or --advertise-ip",
                address.port()
            ),
        }
    }
}

/// The links that an agent has found broken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The agent's address in the table that it has tested with. After a move, its stored table has the previous one.
    pub address: Option<SocketAddr>,
    /// Whether the first round's results are final.
    pub is_complete: bool,
    /// The faults, by the key of their target.
    pub broken: BTreeMap<String, Vec<Fault>>,
    /// The settings of the tunnel that it has tested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tunnel: Option<Settings>,
}

#[derive(Debug, Default)]
struct Results {
    /// The latest round that has tested the target, or 0.
    round: u64,
    failures: u8,
    faults: Vec<Fault>,
}

/// One host's results.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    address: Option<SocketAddr>,
    tunnel: Option<Settings>,
    round: u64,
    targets: BTreeMap<String, Results>,
    is_complete: bool,
}

impl Schedule {
    /// Sets this host's address and tunnel, and discards the results of others.
    pub(crate) fn set_origin(&mut self, address: Option<SocketAddr>, tunnel: Option<Settings>) {
        if (self.address, self.tunnel) != (address, tunnel) {
            *self = Self { address, tunnel, ..Self::default() };
        }
    }

    /// Starts a round, and returns its targets: those that were tested longest ago, in an order that depends on `own`.
    pub(crate) fn next<'a>(
        &mut self,
        own: &str,
        keys: impl Iterator<Item = &'a str>,
    ) -> Vec<String> {
        let mut before = std::mem::take(&mut self.targets);
        let others = keys.filter(|it| *it != own);
        self.targets = others
            .map(|it| {
                before.remove_entry(it).unwrap_or_else(|| (it.to_owned(), Results::default()))
            })
            .collect();
        self.round += 1;
        let mut order: Vec<_> = self.targets.iter().collect();
        order.sort_by_cached_key(|(key, results)| {
            let mut hasher = DefaultHasher::new();
            (own, key).hash(&mut hasher);
            (results.round, hasher.finish())
        });
        let (failing, healthy): (Vec<_>, Vec<_>) =
            order.into_iter().partition(|(_, it)| it.failures > 0);
        let chosen =
            failing.into_iter().take(ROUND_TARGETS).chain(healthy.into_iter().take(ROUND_TARGETS));
        chosen.map(|(key, _)| key.clone()).collect()
    }

    pub(crate) fn record(&mut self, key: &str, faults: Vec<Fault>) {
        if let Some(results) = self.targets.get_mut(key) {
            let failures = if faults.is_empty() { 0 } else { results.failures.saturating_add(1) };
            *results = Results { round: self.round, failures, faults };
        }
    }

    /// Returns whether a failure is neither confirmed nor disproved yet.
    pub(crate) fn has_doubts(&self) -> bool {
        self.targets.values().any(|it| (1..FAILURES_MIN).contains(&it.failures))
    }

    pub(crate) fn report(&mut self) -> Report {
        self.is_complete |= !self.has_doubts() || self.round >= u64::from(FAILURES_MIN);
        let broken = self.targets.iter().filter(|(_, it)| it.failures >= FAILURES_MIN);
        let broken = broken.take(REPORTED_MAX).map(|(key, it)| (key.clone(), it.faults.clone()));
        Report {
            address: self.address,
            is_complete: self.is_complete,
            broken: broken.collect(),
            tunnel: self.tunnel,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_link_is_tested_at_a_constant_cost_and_a_broken_one_in_every_round() {
        let keys: Vec<String> = (0..41).map(|it| it.to_string()).collect();
        let (mut schedule, mut tested) = (Schedule::default(), std::collections::BTreeSet::new());
        for _ in 0..14 {
            let round = schedule.next("0", keys.iter().map(String::as_str));
            assert!(round.len() <= 2 * ROUND_TARGETS);
            for key in round {
                schedule.record(&key, Vec::from_iter((key == "7").then_some(Fault::Tunnel(1))));
                tested.insert(key);
            }
        }
        assert_eq!(tested.len(), 40);
        assert_eq!(schedule.report().broken.into_keys().collect::<Vec<_>>(), ["7"]);
        assert_eq!(schedule.next("0", keys.iter().map(String::as_str))[0], "7");
        schedule.record("7", Vec::new());
        assert_eq!(schedule.report(), Report { is_complete: true, ..Report::default() });
    }

    #[test]
    fn failures_from_before_a_move_are_discarded() {
        let (mut schedule, moved) = (Schedule::default(), "192.0.2.2:5051".parse().ok());
        let mut fail = |address: Option<SocketAddr>| {
            schedule.set_origin(address, None);
            schedule.next("0", ["1"].into_iter());
            schedule.record("1", vec![Fault::Tunnel(1)]);
            schedule.report()
        };
        assert_eq!([None; 3].map(|it| fail(it).broken.len()), [0, 0, 1]);
        assert_eq!(fail(moved), Report { address: moved, ..Report::default() });
    }
}
