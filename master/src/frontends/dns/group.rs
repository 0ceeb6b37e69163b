//! The records of the published tasks that share a name. Once it is built, a lookup costs only as much as its answer.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use dns::Service;

use super::entry::{Protocol, TaskEntry};

/// Which addresses and ports a name asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Scope {
    Container,
    /// Selected by the suffix `.slave`.
    Agent,
}

/// The protocol of an SRV name, and its port name if it has one.
pub(super) type ServiceName = (Protocol, Option<String>);

#[derive(Clone)]
pub(super) struct Member {
    pub(super) entry: Arc<TaskEntry>,
    pub(super) agent: Vec<IpAddr>,
}

impl Member {
    fn addresses(&self, scope: Scope) -> &[IpAddr] {
        match scope {
            Scope::Container if !self.entry.addresses.is_empty() => &self.entry.addresses,
            Scope::Container | Scope::Agent => &self.agent,
        }
    }
}

struct Endpoint {
    member: usize,
    port: u16,
    scope: Scope,
}

pub(super) struct Group {
    scope: Scope,
    members: Vec<Member>,
    /// Sorted and distinct.
    pub(super) addresses: Vec<IpAddr>,
    /// The sorted addresses on bridges, by the address of their host.
    pub(super) local: HashMap<IpAddr, Vec<IpAddr>>,
    /// Built by the first SRV query.
    endpoints: Option<HashMap<ServiceName, Vec<Endpoint>>>,
}

impl Group {
    pub(super) fn new(scope: Scope, members: Vec<Member>) -> Self {
        let addresses = sorted(members.iter().flat_map(|it| it.addresses(scope)).copied());
        let mut local = HashMap::<_, Vec<IpAddr>>::new();
        for member in members.iter().filter(|it| !it.entry.local_addresses.is_empty()) {
            for host in &member.agent {
                local
                    .entry(*host)
                    .or_default()
                    .extend(member.entry.local_addresses.iter().copied());
            }
        }
        for addresses in local.values_mut() {
            addresses.sort_unstable();
        }
        Self { scope, members, addresses, local, endpoints: None }
    }

    /// Returns the names that have SRV records.
    pub(super) fn service_names(&mut self) -> Vec<ServiceName> {
        let all = self.endpoints.get_or_insert_with(|| endpoints(&self.members, self.scope));
        all.keys().cloned().collect()
    }

    /// Returns up to `count` SRV records in random order, or `None` if no task has such a port.
    pub(super) fn services(&mut self, name: &ServiceName, count: usize) -> Option<Vec<Service>> {
        let all = self.endpoints.get_or_insert_with(|| endpoints(&self.members, self.scope));
        let service = |endpoint: &Endpoint| {
            let member = &self.members[endpoint.member];
            let suffix = if endpoint.scope == Scope::Agent { ".slave" } else { "" };
            Service {
                target: format!("{}{suffix}", member.entry.instance),
                port: endpoint.port,
                addresses: member.addresses(endpoint.scope).to_vec(),
            }
        };
        Some(sample(all.get(name)?, count).map(service).collect())
    }
}

fn endpoints(members: &[Member], scope: Scope) -> HashMap<ServiceName, Vec<Endpoint>> {
    let mut endpoints = HashMap::<_, Vec<Endpoint>>::new();
    for (number, member) in members.iter().enumerate() {
        let ports =
            if scope == Scope::Agent { &member.entry.agent_ports } else { &member.entry.ports };
        let has_own_address = member.addresses(Scope::Container) != member.agent;
        for port in ports {
            // A port of the agent is not reachable at the container's own address.
            let scope = if port.is_on_agent && has_own_address { Scope::Agent } else { scope };
            let names = [None].into_iter().chain(port.name.as_ref().map(Some));
            for (protocol, name) in
                names.flat_map(|name| port.protocols.iter().map(move |it| (*it, name)))
            {
                let list = endpoints.entry((protocol, name.cloned())).or_default();
                let mut own = list.iter().rev().take_while(|it| it.member == number);
                if !own.any(|it| it.port == port.number) {
                    list.push(Endpoint { member: number, port: port.number, scope });
                }
            }
        }
    }
    endpoints
}

/// Returns the distinct addresses, IPv4 first.
pub(super) fn sorted(addresses: impl IntoIterator<Item = IpAddr>) -> Vec<IpAddr> {
    let mut addresses: Vec<_> = addresses.into_iter().collect();
    addresses.sort_unstable();
    addresses.dedup();
    addresses
}

/// Returns up to `count` of the items in random order.
pub(super) fn sample<T>(items: &[T], count: usize) -> impl Iterator<Item = &T> {
    let chosen = rand::seq::index::sample(&mut rand::rng(), items.len(), count.min(items.len()));
    chosen.into_iter().map(|index| &items[index])
}
