//! What the parts of the controller share in one round.

use std::collections::BTreeMap;
use std::convert::Infallible;

use platform_state::failover::Lease;
use scheduler_core::volumes::failover::{Protected, Readiness, readiness};
use statemachine::AgentId;
use task_lease::{Order, Orders, Peer, RENEWAL_MS, Status};

use super::Reports;
use super::contacts::Contacts;
use crate::Round;

/// An agent with a duty responds if its latest request is younger than this.
pub(super) const RESPONSE_MS: u64 = 3 * RENEWAL_MS;

pub(super) struct Context<'r, 'a> {
    pub(super) round: &'r mut Round<'a, Infallible, Infallible>,
    pub(super) reports: &'r Reports,
    pub(super) all: &'r [Protected<'r>],
    pub(super) contacts: &'r Contacts,
    pub(super) orders: BTreeMap<AgentId, Orders>,
}

impl<'a> Context<'_, 'a> {
    pub(super) fn status(&self, agent: AgentId, name: &str) -> Option<Status> {
        self.reports.agents.get(&agent)?.leases.get(name).copied()
    }

    /// Iterates over the agents that report on a lease.
    pub(super) fn statuses(&self, name: &str) -> impl Iterator<Item = (AgentId, Status)> {
        let reports = self.reports.agents.iter();
        reports.filter_map(move |(agent, report)| Some((*agent, *report.leases.get(name)?)))
    }

    /// Returns a time for which a holder has made no request that a leader could have granted, directly or through a relay.
    pub(super) fn quiet_ms(&self, name: &str, lease: &Lease) -> u64 {
        let direct_ms = self.contacts.quiet_ms(lease.holder, self.round.uptime_ms);
        self.contacts
            .relayed_ms(name, self.round.uptime_ms)
            .map_or(direct_ms, |ms| ms.min(direct_ms))
    }

    /// Returns whether an agent reports that the holder of a lease shuts down.
    pub(super) fn reports_departure(&self, agent: AgentId, name: &str) -> bool {
        let report = self.reports.agents.get(&agent);
        report.is_some_and(|report| report.departures.iter().any(|own| own == name))
            && !crate::planted("DepartureIgnored")
    }

    /// Returns an agent's address. That of a removed one is empty.
    pub(super) fn peer(&self, agent: AgentId) -> Peer {
        let description = self.round.view.cluster.agents.get(&agent).map(|it| &it.description);
        Peer {
            address: description.map_or_default(|own| own.address.to_string()),
            hostname: description.map_or_default(|own| own.hostname.to_string()),
            uses_tls: description.is_some_and(|own| own.speaks_tls),
        }
    }

    /// Returns whether an agent supports leases, and is not known to be silent. One without a duty sends nothing.
    pub(super) fn responds(&self, agent: AgentId) -> bool {
        let report = self.reports.agents.get(&agent);
        report.is_some_and(|report| report.leases.is_empty() || self.is_active(agent))
    }

    /// Returns whether an agent has just sent a request to this leader.
    pub(super) fn is_active(&self, agent: AgentId) -> bool {
        self.reports.agents.contains_key(&agent)
            && self.contacts.quiet_ms(agent, self.round.uptime_ms) < RESPONSE_MS
    }

    pub(super) fn order(&mut self, agent: AgentId, name: &str, order: Order) {
        self.orders.entry(agent).or_default().insert(name.to_owned(), order);
    }

    /// Returns what a unit would fail over with, unless it would wait.
    pub(super) fn readiness(&self, own: &Protected<'_>) -> Option<Readiness<'a>> {
        let (states, units) = ((self.round.state, self.round.view), &*self.reports.units);
        readiness(states, (units, self.all), own, |agent| self.responds(agent)).ok()
    }
}
