//! The names of masters, agents and schedulers.

use std::collections::HashMap;

use dns::{Answer, Service};
use protocol::address::split;
use statemachine::{FrameworkId, State};

use super::group::sorted;
use super::hosts::Hosts;
use super::index::Index;

/// The members of the quorum: their node numbers and addresses.
pub(super) type Masters = Vec<(u64, String)>;

/// A host name or IP address, and a port.
type Endpoint<'a> = (&'a str, Option<u16>);

#[derive(Default)]
struct Names(HashMap<String, Answer>);

/// Returns all records by name. The addresses of each name are sorted and distinct. The masters are the scheduler of the
/// framework `builtin`.
pub(super) fn records(
    state: &State,
    builtin: Option<FrameworkId>,
    masters: &Masters,
    index: &Index,
    hosts: &Hosts,
) -> HashMap<String, Answer> {
    let mut names = Names::default();
    let all: Vec<_> = masters.iter().filter_map(|(_, address)| endpoint(address)).collect();
    let mut schedulers = HashMap::<&str, Vec<Endpoint<'_>>>::new();
    for (id, entry) in &index.frameworks {
        let is_connected = state.frameworks.get(id).is_some_and(|it| it.disconnected_at.is_none());
        let host = entry.host.as_deref().filter(|_| is_connected);
        let endpoints = schedulers.entry(&entry.name).or_default();
        endpoints.extend(host.map(|host| (host, entry.port)));
        if builtin == Some(*id) {
            endpoints.extend(&all);
        }
    }
    for (name, endpoints) in schedulers {
        names.insert(hosts, name, &[&format!("_framework._tcp.{name}")], &endpoints);
    }
    // These come last, so that a framework cannot take their names.
    for (number, master) in all.iter().enumerate() {
        names.insert(hosts, &format!("master{number}"), &[], &[*master]);
    }
    names.insert(hosts, "master", &["_master._tcp"], &all);
    names.insert(hosts, "ns1", &[], &all);
    let leader = masters.iter().filter(|(node, _)| *node == state.cluster.leader);
    let leader: Vec<_> = leader.filter_map(|(_, address)| endpoint(address)).collect();
    names.insert(hosts, "leader", &["_leader._tcp", "_leader._udp"], &leader);
    let agents = state.agents.values().filter(|agent| agent.unreachable_since.is_none());
    let agents: Vec<_> = agents.filter_map(|agent| endpoint(&agent.description.address)).collect();
    names.insert(hosts, "slave", &["_slave._tcp"], &agents);
    names.0
}

fn endpoint(address: &str) -> Option<Endpoint<'_>> {
    split(address).map(|(host, port)| (host, Some(port)))
}

impl Names {
    fn insert(&mut self, hosts: &Hosts, name: &str, services: &[&str], endpoints: &[Endpoint<'_>]) {
        let addresses = sorted(endpoints.iter().flat_map(|(host, _)| hosts.addresses(host)));
        self.entry(name).addresses = addresses;
        let mut ports: Vec<_> = endpoints.iter().filter_map(|(_, port)| *port).collect();
        ports.sort_unstable();
        ports.dedup();
        let service =
            |port: &u16| Service { target: name.to_owned(), port: *port, addresses: Vec::new() };
        for name in services {
            self.entry(name).services = ports.iter().map(service).collect();
        }
    }

    /// Returns the records of a name. The names above it then exist too, without records.
    fn entry(&mut self, name: &str) -> &mut Answer {
        for (dot, _) in name.match_indices('.') {
            self.0.entry(name[dot + 1..].to_owned()).or_default();
        }
        self.0.entry(name.to_owned()).or_default()
    }
}
