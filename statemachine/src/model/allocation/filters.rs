//! Offer filters, stored by agent for allocation and indexed by framework (for REVIVE) and by expiry.

use std::collections::BTreeMap;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::bloom::FrameworkBloom;
use super::cursor::AgentCursor;
use super::rotation::ClientKey;
use crate::types::id::{AgentId, FrameworkId, Role};
use crate::types::resources::Resources;
use crate::types::time::Time;

/// The maximum number of filters per agent, framework and role. Beyond it, the filter that expires first is dropped.
pub const OFFER_FILTERS_MAX: usize = 16;

/// Withholds these resources of an agent, and any subset of them, from a framework.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferFilter {
    /// The declined resources.
    #[serde(rename = "r")]
    pub resources: Resources,
    /// When the filter expires.
    #[serde(rename = "u")]
    pub until: Time,
}

/// The number of clients per agent above which the Bloom filter is no longer useful.
const BLOOM_CLIENTS_MAX: usize = 64;

/// The offer filters of one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "OrdMap<ClientKey, Vec<OfferFilter>>", into = "OrdMap<ClientKey, Vec<OfferFilter>>")]
pub(crate) struct AgentFilters {
    clients: OrdMap<ClientKey, Vec<OfferFilter>>,
    /// The frameworks in `clients`.
    bloom: FrameworkBloom,
}

impl From<OrdMap<ClientKey, Vec<OfferFilter>>> for AgentFilters {
    fn from(clients: OrdMap<ClientKey, Vec<OfferFilter>>) -> Self {
        let mut agent_filters = Self { clients, bloom: FrameworkBloom::default() };
        agent_filters.bloom = agent_filters.count();
        agent_filters
    }
}

impl From<AgentFilters> for OrdMap<ClientKey, Vec<OfferFilter>> {
    fn from(agent_filters: AgentFilters) -> Self {
        agent_filters.clients
    }
}

impl AgentFilters {
    /// Returns a client's filters.
    pub(crate) fn of(&self, client: &ClientKey) -> Option<&Vec<OfferFilter>> {
        self.clients.get(client)
    }

    /// Returns false only if the framework has no filter.
    pub(crate) fn may_contain(&self, framework: FrameworkId) -> bool {
        self.bloom.may_have(framework)
    }

    fn insert(&mut self, client: ClientKey, filters: Vec<OfferFilter>) {
        self.bloom.add(client.0);
        self.clients.insert(client, filters);
        if self.clients.len() > BLOOM_CLIENTS_MAX {
            self.bloom = FrameworkBloom::ALL;
        }
    }

    fn remove(&mut self, client: &ClientKey) -> Vec<OfferFilter> {
        let removed = self.clients.remove(client);
        if removed.is_some() {
            self.bloom = self.count();
        }
        removed.unwrap_or_default()
    }

    fn count(&self) -> FrameworkBloom {
        if self.clients.len() > BLOOM_CLIENTS_MAX {
            return FrameworkBloom::ALL;
        }
        self.clients.keys().map(|client| client.0).collect()
    }
}

/// All offer filters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filters {
    #[serde(rename = "a")]
    agents: OrdMap<AgentId, AgentFilters>,
    #[serde(rename = "f")]
    clients: OrdSet<(FrameworkId, Role, AgentId)>,
    #[serde(rename = "e")]
    expiries: OrdSet<(Time, FrameworkId, Role, AgentId)>,
}

impl Filters {
    /// Returns an agent's filters, if it has any.
    #[cfg(test)]
    pub(crate) fn of(&self, agent: AgentId) -> Option<&AgentFilters> {
        self.agents.get(&agent)
    }

    /// Returns a cursor over the filters of all agents.
    pub(crate) fn cursor(&self) -> AgentCursor<'_, AgentId, AgentFilters> {
        AgentCursor::new(&self.agents)
    }

    /// Returns the number of filters.
    pub fn len(&self) -> usize {
        self.agents.values().flat_map(|it| it.clients.values()).map(Vec::len).sum()
    }

    /// Returns the number of filters active at `now`, for each role that has any.
    pub fn by_role(&self, now: Time) -> BTreeMap<&Role, usize> {
        let mut counts = BTreeMap::new();
        for ((_, role), filters) in self.agents.values().flat_map(|it| &it.clients) {
            *counts.entry(role).or_default() += filters.iter().filter(|it| it.until > now).count();
        }
        counts
    }

    /// Returns whether there are no filters.
    pub fn is_empty(&self) -> bool {
        self.agents.is_empty()
    }

    /// Adds a filter, and drops those that it subsumes.
    pub(crate) fn add(
        &mut self,
        agent: AgentId,
        framework: FrameworkId,
        role: &Role,
        filter: OfferFilter,
    ) {
        let key = (framework, role.clone());
        let existing = self.agents.get(&agent).and_then(|agent_filters| agent_filters.of(&key));
        let mut filters = existing.cloned().unwrap_or_default();
        filters.retain(|existing| {
            existing.until > filter.until || !filter.resources.contains(&existing.resources)
        });
        filters.push(filter);
        if filters.len() > OFFER_FILTERS_MAX {
            let first = filters.iter().enumerate().min_by_key(|(_, filter)| filter.until);
            if let Some((first, _)) = first {
                filters.remove(first);
            }
        }
        self.store(agent, key, filters);
    }

    /// Removes a framework's filters for one role or for all roles.
    pub(crate) fn clear_framework(&mut self, framework: FrameworkId, role: Option<&Role>) {
        let first = (framework, role.cloned().unwrap_or_else(|| Role::from("")), AgentId(0));
        let keys: Vec<_> = self
            .clients
            .range(first..)
            .take_while(|key| key.0 == framework && role.is_none_or(|role| key.1 == *role))
            .cloned()
            .collect();
        for (framework, role, agent) in keys {
            self.store(agent, (framework, role), Vec::new());
        }
    }

    /// Removes an agent's filters.
    pub(crate) fn clear_agent(&mut self, agent: AgentId) {
        let agent_filters = self.agents.get(&agent).cloned().unwrap_or_default();
        for key in agent_filters.clients.keys() {
            self.store(agent, key.clone(), Vec::new());
        }
    }

    /// Removes the filters that have expired at `now`.
    pub(crate) fn expire(&mut self, now: Time) {
        while let Some(first) = self.expiries.get_min().filter(|first| first.0 <= now).cloned() {
            let (_, framework, role, agent) = first;
            let key = (framework, role);
            let existing = self.agents.get(&agent).and_then(|agent_filters| agent_filters.of(&key));
            let mut filters = existing.cloned().unwrap_or_default();
            filters.retain(|filter| filter.until > now);
            self.store(agent, key, filters);
        }
    }

    /// Replaces the filters under one key. This is the only function that modifies the three collections.
    fn store(&mut self, agent: AgentId, key: (FrameworkId, Role), filters: Vec<OfferFilter>) {
        let (framework, role) = key.clone();
        let agent_filters = self.agents.entry(agent).or_default();
        let before = agent_filters.remove(&key);
        for filter in before {
            self.expiries.remove(&(filter.until, framework, role.clone(), agent));
        }
        for filter in &filters {
            self.expiries.insert((filter.until, framework, role.clone(), agent));
        }
        if filters.is_empty() {
            self.clients.remove(&(framework, role, agent));
        } else {
            self.clients.insert((framework, role, agent));
            agent_filters.insert(key, filters);
        }
        if agent_filters.clients.is_empty() {
            self.agents.remove(&agent);
        }
    }
}

/// Returns whether a filter covers the candidate resources.
pub(crate) fn blocks(
    agent_filters: &AgentFilters,
    client: &ClientKey,
    candidate: &Resources,
    now: Time,
) -> bool {
    filtered_until(agent_filters, client, candidate, now).is_some()
}

/// Returns when the last filter that covers the candidate resources expires.
pub(crate) fn filtered_until(
    agent_filters: &AgentFilters,
    client: &ClientKey,
    candidate: &Resources,
    now: Time,
) -> Option<Time> {
    let filters = agent_filters.of(client).into_iter().flatten();
    let blocking = filters.filter(|filter| filter.until > now);
    blocking.filter(|filter| filter.resources.contains(candidate)).map(|filter| filter.until).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::resources;

    fn filter(text: &str, until: u64) -> OfferFilter {
        OfferFilter { resources: resources(text), until: Time(until) }
    }

    fn add(filters: &mut Filters, agent: u32, framework: u32, role: &str, filter: OfferFilter) {
        filters.add(AgentId(agent), FrameworkId(framework), &role.into(), filter);
    }

    /// Returns six filters, for agents 0 and 1, frameworks 0 and 1, and roles `a` and `b`.
    fn sample_filters() -> Filters {
        let mut filters = Filters::default();
        for (agent, framework, role) in
            [(0, 0, "a"), (0, 0, "b"), (0, 1, "a"), (1, 0, "a"), (1, 1, "a"), (1, 1, "b")]
        {
            let until = 100 + u64::from(agent);
            add(&mut filters, agent, framework, role, filter("cpus:1", until));
        }
        filters
    }

    fn check(change: impl FnOnce(&mut Filters), left: usize) {
        let mut filters = sample_filters();
        change(&mut filters);
        assert_eq!(filters.len(), left);
        assert_eq!((filters.clients.len(), filters.expiries.len()), (left, left));
        assert_eq!(filters.is_empty(), left == 0);
    }

    #[test]
    fn filters_are_removed_by_framework_role_agent_and_expiry() {
        check(|_| {}, 6);
        check(|it| it.clear_framework(FrameworkId(0), None), 3);
        check(|it| it.clear_framework(FrameworkId(1), Some(&"b".into())), 5);
        check(|it| it.clear_framework(FrameworkId(1), Some(&"c".into())), 6);
        check(|it| it.clear_agent(AgentId(0)), 3);
        check(|it| it.expire(Time(99)), 6);
        check(|it| it.expire(Time(100)), 3);
        check(|it| it.expire(Time(101)), 0);
    }

    /// The Bloom filter is correct on both sides of its size limit, and equals the one rebuilt from a snapshot.
    #[test]
    fn the_bloom_filter_tracks_frameworks_with_filters() {
        for count in [1, BLOOM_CLIENTS_MAX as u32, BLOOM_CLIENTS_MAX as u32 + 1] {
            let mut agent_filters = AgentFilters::default();
            let client = |number: u32| (FrameworkId(number), Role::from("a"));
            for number in 0..count {
                agent_filters.insert(client(number), vec![filter("cpus:1", 1)]);
            }
            let is_consistent = |it: &AgentFilters| *it == AgentFilters::from(it.clients.clone());
            assert!(is_consistent(&agent_filters), "{count}");
            assert!(
                (0..count).all(|number| agent_filters.may_contain(FrameworkId(number))),
                "{count}"
            );
            agent_filters.remove(&client(0));
            assert!(
                is_consistent(&agent_filters) && !agent_filters.may_contain(FrameworkId(0)),
                "{count}"
            );
        }
    }

    #[test]
    fn active_filters_are_counted_by_role() {
        let check = |now: u64, expected: [usize; 2]| {
            let filters = sample_filters();
            let counts = filters.by_role(Time(now));
            assert_eq!(["a", "b"].map(|role| counts[&Role::from(role)]), expected, "at {now}");
        };
        check(99, [4, 2]);
        check(100, [2, 1]);
        check(101, [0, 0]);
    }

    #[test]
    fn subsumed_filters_are_dropped() {
        let mut filters = Filters::default();
        let steps = [
            ("cpus:1", 50, 1),
            ("cpus:2", 60, 1), // Subsumes the first filter.
            ("cpus:3", 40, 2), // Covers more resources, but expires earlier.
            ("mem:64", 90, 3),
            ("cpus:4;mem:64", 95, 1),
        ];
        for (text, until, count) in steps {
            add(&mut filters, 0, 0, "a", filter(text, until));
            assert_eq!((filters.len(), filters.expiries.len()), (count, count), "{text}");
        }
    }

    #[test]
    fn filters_per_client_are_bounded() {
        let mut filters = Filters::default();
        for port in 0..100u64 {
            let until = 1000 + port;
            add(&mut filters, 0, 0, "a", filter(&format!("ports:[{port}-{port}]"), until));
        }
        assert_eq!(filters.len(), OFFER_FILTERS_MAX);
        assert_eq!(
            filters.expiries.get_min().expect("one").0,
            Time(1100 - OFFER_FILTERS_MAX as u64)
        );
    }

    #[test]
    fn a_larger_candidate_passes() {
        let mut filters = Filters::default();
        add(&mut filters, 0, 0, "a", filter("cpus:2;mem:64", 50));
        let agent_filters = filters.of(AgentId(0)).expect("refusals");
        let client = |role: &str| (FrameworkId(0), Role::from(role));
        let blocked = |role: &str, text: &str, now: u64| {
            blocks(agent_filters, &client(role), &resources(text), Time(now))
        };
        assert!(blocked("a", "cpus:2;mem:64", 49));
        assert!(blocked("a", "cpus:1", 49));
        assert!(!blocked("a", "cpus:2.001", 49));
        assert!(!blocked("a", "cpus:1", 50), "the filter has expired");
        assert!(!blocked("b", "cpus:1", 49));
    }
}
