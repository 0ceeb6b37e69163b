//! Ends the tracked flows that lead to former endpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4, UdpSocket};

use super::conntrack::{self, Direction};
use super::reset;
use super::rules::Desired;
use super::tunnel::Tunnel;
use crate::model::{HostPort, Instance, Settings, gateway};

/// Where flows may lead.
#[derive(Clone, Debug, Default)]
pub(super) struct Flows {
    /// The endpoints of each service address that has any.
    services: BTreeMap<Ipv4Addr, Vec<Ipv4Addr>>,
    /// The endpoints of each published port.
    ports: BTreeMap<HostPort, Vec<Ipv4Addr>>,
    /// All instances, including the withdrawn ones, unless their hosts are lost.
    instances: BTreeSet<Ipv4Addr>,
    /// The instances that have disappeared since the last sweep.
    gone: BTreeSet<Ipv4Addr>,
}

fn v4(address: Option<IpAddr>) -> Option<Ipv4Addr> {
    match address? {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    }
}

impl Flows {
    /// Returns whether the change needs a sweep.
    pub(super) fn update(&mut self, desired: &Desired<'_>) -> bool {
        let mut next = Self::default();
        for workload in desired.directory.workloads.values() {
            if let Some(address) = workload.address
                && workload.instances.iter().any(|it| it.is_ready)
            {
                next.services.insert(address, workload.endpoints().collect());
            }
            let ports = workload.published.iter().map(|it| it.port);
            let ports = ports.filter(|it| desired.ports.contains(it));
            next.ports.extend(ports.map(|it| (it, workload.endpoints().collect())));
            // Neither the masters nor this host reach it, and its clients have another instance to turn to.
            let is_lost = |it: &&Instance| {
                !it.is_ready
                    && workload.endpoints().next().is_some()
                    && desired.avoided.iter().any(|subnet| subnet.contains(&it.address))
            };
            let present = workload.instances.iter().filter(|it| !is_lost(it));
            next.instances.extend(present.map(|it| it.address));
        }
        next.instances.extend(desired.containers.keys());
        next.gone = self
            .instances
            .union(&self.gone)
            .filter(|it| !next.instances.contains(it))
            .copied()
            .collect();
        let has_lost = |(address, old): (&Ipv4Addr, &Vec<Ipv4Addr>)| {
            next.services
                .get(address)
                .is_none_or(|new| new != old && old.iter().any(|it| !new.contains(it)))
        };
        let is_stale =
            next.ports != self.ports || !next.gone.is_empty() || self.services.iter().any(has_lost);
        *self = next;
        is_stale
    }

    /// Returns a copy for a sweep.
    pub(super) fn take(&mut self) -> Self {
        Self { gone: std::mem::take(&mut self.gone), ..self.clone() }
    }

    /// Deletes the UDP flows and the unanswered TCP handshakes that lead elsewhere than to a current endpoint, so that
    /// their next packet reaches another instance. Resets the connections to instances that no longer exist.
    pub(super) fn sweep(&self, tunnel: &Tunnel) -> io::Result<()> {
        let deleted = conntrack::delete(&|original, reply| {
            let Some((to, endpoint)) = v4(original.destination).zip(v4(reply.source)) else {
                return false;
            };
            if original.is_established {
                return self.is_orphan(tunnel, v4(original.source), (to, endpoint));
            }
            (original.is_datagram || !reply.is_seen)
                && self.is_misdirected(tunnel.settings, original, (to, endpoint))
        })?;
        let connections = deleted.iter().filter(|it| it.is_established).filter_map(|it| {
            let client = SocketAddrV4::new(v4(it.source)?, it.source_port);
            Some((client, SocketAddrV4::new(v4(it.destination)?, it.port as u16)))
        });
        reset::provoke(connections.collect())
    }

    /// Returns whether a connection leads to an instance that no longer exists, and is this host's to reset.
    fn is_orphan(
        &self,
        tunnel: &Tunnel,
        client: Option<Ipv4Addr>,
        (to, endpoint): (Ipv4Addr, Ipv4Addr),
    ) -> bool {
        let range = tunnel.settings.range;
        // An address that no instance has yet can be reached directly, but not by translation.
        let is_translated =
            to != endpoint && range.contains(&endpoint) && endpoint != gateway(tunnel.subnet);
        client.is_some_and(|it| tunnel.subnet.contains(&it) || !range.contains(&it))
            && (self.gone.contains(&endpoint)
                || is_translated && !self.instances.contains(&endpoint))
    }

    fn is_misdirected(
        &self,
        settings: Settings,
        original: &Direction,
        (to, endpoint): (Ipv4Addr, Ipv4Addr),
    ) -> bool {
        if settings.services.contains(&to) {
            return !self.services.get(&to).is_some_and(|it| it.contains(&endpoint));
        }
        let port = HostPort { number: original.port as u16, is_udp: original.is_datagram };
        match self.ports.get(&port) {
            _ if settings.range.contains(&to) => false,
            Some(current) => !current.contains(&endpoint) && UdpSocket::bind((to, 0)).is_ok(),
            None => settings.range.contains(&endpoint),
        }
    }
}
