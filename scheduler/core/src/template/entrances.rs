//! The routes and published TCP ports through which clients reach a container.

use std::collections::{BTreeMap, BTreeSet};

use super::{PortReference, Probe, Route, Template, Transport};

/// The maximum number of a container's ports that its agent probes.
pub const PROBED_PORTS_MAX: usize = 16;

/// A route, or a published or exposed TCP port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entrance {
    /// What clients use, such as `example.org/api` or `8080/tcp`.
    pub address: String,
    /// The port in the container: its number, or its name if each instance has another number.
    pub port: String,
    pub reference: PortReference,
}

impl Template {
    /// Returns the entrance of a route, unless that is a redirect.
    pub fn entrance(&self, route: &Route) -> Option<Entrance> {
        let position = self.routed_port(route).filter(|_| route.redirect.is_none())?;
        let (_, port) = self.ports().nth(position)?;
        let number = port.container.or(port.host).filter(|number| *number != 0);
        let name = || port.name.clone().unwrap_or_else(|| format!("$PORT{position}"));
        Some(Entrance {
            address: format!("{}{}", route.host, route.prefix()),
            port: number.map_or_else(name, |number| number.to_string()),
            reference: PortReference::Index(position),
        })
    }

    /// Returns whether a route leads to this [`Entrance::port`].
    pub(crate) fn is_routed(&self, port: &str) -> bool {
        self.routes.iter().filter_map(|route| self.entrance(route)).any(|own| own.port == port)
    }

    /// Iterates over the routes, and then over the published TCP ports.
    pub fn entrances(&self) -> impl Iterator<Item = Entrance> {
        let published = self.network.cluster().into_iter().flat_map(|settings| &settings.published);
        let published =
            published.filter(|port| port.protocol == Transport::Tcp).map(|port| Entrance {
                address: port.name(),
                port: port.target.to_string(),
                reference: PortReference::Number(port.target),
            });
        self.routes.iter().filter_map(|route| self.entrance(route)).chain(published)
    }

    /// Lists one entrance for each port that the agent probes. Pods and containers with only Mesos's checks have none.
    pub fn probed_ports(&self) -> Vec<Entrance> {
        if self.pod.is_some() || self.has_own_checks() && !self.has_docker_checks() {
            return Vec::new();
        }
        let mut seen = BTreeSet::new();
        self.entrances()
            .chain(self.exposed_ports())
            .filter(|entrance| seen.insert(entrance.port.clone()))
            .take(PROBED_PORTS_MAX)
            .collect()
    }

    /// Iterates over the ports for other services, if nothing else shows that the container answers.
    fn exposed_ports(&self) -> impl Iterator<Item = Entrance> {
        let is_unchecked = self.entrances().next().is_none() && !self.has_own_checks();
        let settings = self.network.cluster().filter(|_| is_unchecked);
        settings.into_iter().flat_map(|settings| &settings.exposed).map(|port| Entrance {
            address: port.to_string(),
            port: port.to_string(),
            reference: PortReference::Number(*port),
        })
    }

    /// Returns whether it has a check other than its image's, which may not exist.
    pub(crate) fn has_own_checks(&self) -> bool {
        self.containers.iter().any(|container| {
            !container.readiness_checks.is_empty()
                || container
                    .health_checks
                    .iter()
                    .any(|check| !matches!(check.probe, Probe::Image { .. }))
        })
    }

    /// Iterates over the entrances that lead to another port than in `earlier`, as the former and the new port.
    pub fn moved_ports(&self, earlier: &Self) -> impl Iterator<Item = (String, String)> {
        let former: BTreeMap<_, _> =
            earlier.entrances().map(|old| (old.address, old.port)).collect();
        self.entrances().filter_map(move |new| {
            let old = former.get(&new.address).filter(|old| **old != new.port)?;
            Some((old.clone(), new.port))
        })
    }
}
