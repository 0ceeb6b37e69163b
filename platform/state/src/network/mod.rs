//! Agents' subnets and services' addresses.
//!
//! Both are assigned round-robin, so that a client that has cached a released address does not reach its next owner.

mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use imbl::OrdMap;
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Time};

pub use self::settings::Settings;
use crate::{Facts, Rejection};

/// Agents' subnets and services' addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// `None` until the network is turned on.
    pub settings: Option<Settings>,
    /// The agents that have joined.
    pub hosts: OrdMap<AgentId, Host>,
    /// The address of each service, by its id.
    pub addresses: OrdMap<Arc<str>, Ipv4Addr>,
    last_subnet: Option<Ipv4Net>,
    last_address: Option<Ipv4Addr>,
}

/// An agent on the network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// Contains the addresses of its containers.
    pub subnet: Ipv4Net,
    /// The address at which its tunnel ends.
    pub address: Ipv4Addr,
    /// Its `WireGuard` key, in base64.
    pub public_key: Option<Arc<str>>,
}

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Turns the network on, or changes it. Another range or subnet size releases all subnets and addresses.
        Configure { settings: Settings },
        /// Gives an agent a subnet unless it has one, and records the end of its tunnel. It gets `preferred` if that is
        /// free, so that its containers keep their addresses after the journal was restored from a backup.
        AssignSubnet { agent: AgentId, address: Ipv4Addr, public_key: Option<Arc<str>>, preferred: Option<Ipv4Net> },
        /// Releases the subnet of an agent.
        ReleaseSubnet { agent: AgentId },
        /// Gives an address to each service that has none, as far as addresses are free.
        AssignAddresses { services: Vec<Arc<str>> },
        /// Releases the addresses of services.
        ReleaseAddresses { services: Vec<Arc<str>> },
    }
}

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// The network was turned on, or its settings changed.
        NetworkConfigured { settings: Settings },
        /// An agent joined the network, or the end of its tunnel changed.
        SubnetAssigned { agent: AgentId, host: Host },
        /// An agent left the network.
        SubnetReleased { agent: AgentId },
        /// A service got its address.
        AddressAssigned { service: Arc<str>, address: Ipv4Addr },
        /// A service lost its address.
        AddressReleased { service: Arc<str> },
    }
}

pub(crate) fn decide(
    state: &crate::State,
    _: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let state = &state.network;
    let settings = || state.settings.ok_or(Rejection::NotFound("the cluster network".into()));
    Ok(match command {
        Command::Configure { settings } => {
            let invalid = |it| Rejection::Invalid(format!("cannot configure the network: {it}"));
            settings.validate().map_err(invalid)?;
            let event = Event::NetworkConfigured { settings: *settings };
            Vec::from_iter((state.settings != Some(*settings)).then_some(event))
        }
        Command::AssignSubnet { agent, address, public_key, preferred } => {
            let known = state.hosts.get(agent);
            let subnet = match known {
                Some(known) => known.subnet,
                None => state.free_subnet(settings()?, *preferred)?,
            };
            let host = Host { subnet, address: *address, public_key: public_key.clone() };
            let is_changed = known != Some(&host);
            Vec::from_iter(is_changed.then_some(Event::SubnetAssigned { agent: *agent, host }))
        }
        Command::ReleaseSubnet { agent } => {
            Vec::from_iter(state.hosts.get(agent).map(|_| Event::SubnetReleased { agent: *agent }))
        }
        Command::AssignAddresses { services } => state.assign_addresses(settings()?, services)?,
        Command::ReleaseAddresses { services } => {
            let known: BTreeSet<_> =
                services.iter().filter(|it| state.addresses.contains_key(*it)).collect();
            known.into_iter().map(|it| Event::AddressReleased { service: it.clone() }).collect()
        }
    })
}

impl State {
    fn free_subnet(
        &self,
        settings: Settings,
        preferred: Option<Ipv4Net>,
    ) -> Result<Ipv4Net, Rejection> {
        let used: BTreeSet<_> = self.hosts.values().map(|it| it.subnet).collect();
        let later = settings.subnets().filter(|it| Some(*it) > self.last_subnet);
        let preferred = preferred.filter(|wanted| settings.subnets().any(|it| it == *wanted));
        preferred
            .into_iter()
            .chain(later)
            .chain(settings.subnets())
            .find(|it| !used.contains(it))
            .ok_or_else(|| {
                let range = settings.range;
                Rejection::Conflict(format!(
                    "cannot assign a subnet: all of {range} are in use; remove agents that are gone"
                ))
            })
    }

    fn assign_addresses(
        &self,
        settings: Settings,
        services: &[Arc<str>],
    ) -> Result<Vec<Event>, Rejection> {
        let used: BTreeSet<_> = self.addresses.values().copied().collect();
        let (all, last) = (settings.services().hosts(), self.last_address);
        let order = all.filter(|it| Some(*it) > last).chain(all.filter(|it| Some(*it) <= last));
        let new: BTreeSet<_> =
            services.iter().filter(|it| !self.addresses.contains_key(*it)).collect();
        let pairs = new.iter().zip(order.filter(|it| !used.contains(it)));
        let events: Vec<_> = pairs
            .map(|(it, address)| Event::AddressAssigned { service: Arc::clone(it), address })
            .collect();
        match new.first() {
            Some(service) if events.is_empty() => Err(Rejection::Conflict(format!(
                "cannot assign an address to {service}: all of {} are in use; remove services",
                settings.services()
            ))),
            _ => Ok(events),
        }
    }

    pub(crate) fn apply(&mut self, _: Time, event: &Event) {
        match event {
            Event::NetworkConfigured { settings } => {
                let layout = |it: Settings| (it.range, it.subnet_prefix);
                if self.settings.map(layout) != Some(layout(*settings)) {
                    *self = Self::default();
                }
                self.settings = Some(*settings);
            }
            Event::SubnetAssigned { agent, host } => {
                if self.hosts.insert(*agent, host.clone()).is_none() {
                    self.last_subnet = Some(host.subnet);
                }
            }
            Event::SubnetReleased { agent } => drop(self.hosts.remove(agent)),
            Event::AddressAssigned { service, address } => {
                self.addresses.insert(service.clone(), *address);
                self.last_address = Some(*address);
            }
            Event::AddressReleased { service } => {
                self.addresses.remove(service);
            }
        }
    }

    /// Checks that all subnets and addresses are distinct, and within their part of the range.
    pub fn check(&self) -> Result<(), String> {
        let is_subnet = |subnet: Ipv4Net| {
            self.settings.is_some_and(|it| {
                it.range.contains(&subnet)
                    && !it.services().contains(&subnet.network())
                    && (subnet.trunc(), subnet.prefix_len()) == (subnet, it.subnet_prefix)
            })
        };
        let (mut subnets, mut addresses) = (BTreeSet::new(), BTreeSet::new());
        for (agent, Host { subnet, .. }) in &self.hosts {
            if !is_subnet(*subnet) || !subnets.insert(subnet) {
                return Err(format!("the subnet {subnet} of {agent:?} is invalid or shared"));
            }
        }
        for (service, address) in &self.addresses {
            let is_inside = self.settings.is_some_and(|it| it.services().contains(address));
            if !is_inside || !addresses.insert(address) {
                return Err(format!("the address {address} of {service} is invalid or shared"));
            }
        }
        Ok(())
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::NetworkConfigured { settings } => vec![
                ("range", settings.range.to_string()),
                ("subnet_prefix", settings.subnet_prefix.to_string()),
                ("encrypted", settings.is_encrypted.to_string()),
            ],
            Self::SubnetAssigned { agent, host } => vec![
                ("agent_number", agent.0.to_string()),
                ("subnet", host.subnet.to_string()),
                ("address", host.address.to_string()),
            ],
            Self::SubnetReleased { agent } => vec![("agent_number", agent.0.to_string())],
            Self::AddressAssigned { service, address } => {
                vec![("service", service.to_string()), ("address", address.to_string())]
            }
            Self::AddressReleased { service } => vec![("service", service.to_string())],
        }
    }
}
