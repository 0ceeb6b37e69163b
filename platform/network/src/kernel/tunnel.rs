//! The interface that carries packets between hosts, and the routes through it.

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use ipnet::Ipv4Net;
use netlink_packet_core::NLM_F_DUMP;
use netlink_packet_route::address::{AddressAttribute, AddressMessage};
use netlink_packet_route::link::{InfoData, InfoKind, InfoVxlan, LinkAttribute, LinkInfo};
use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteScope, RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage as Message};
use serde::{Deserialize, Serialize};

use super::links::{self, CREATE, Links, REPLACE, link, route};
use super::{forwarding, veth, wireguard};
use crate::model::{Host, Settings, VXLAN_PORT, gateway};

const VXLAN: &str = "msl-vxlan";
const VXLAN_ID: u32 = 1;
/// The headers that each tunnel adds over IPv4.
const VXLAN_BYTES: u32 = 50;
const WIREGUARD_BYTES: u32 = 60;
const ETHERNET_MTU: u32 = 1500;
/// Records what the interface was created for.
const FILE: &str = "tunnel.json";

/// What cannot change without creating the interface again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tunnel {
    pub(crate) settings: Settings,
    pub(crate) subnet: Ipv4Net,
    pub(crate) address: Ipv4Addr,
}

impl Tunnel {
    /// Returns the tunnel that was created last with this state directory.
    pub(crate) fn load(directory: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(directory.join(FILE)).ok()?).ok()
    }

    fn name(&self) -> io::Result<String> {
        if self.settings.is_encrypted { wireguard::name() } else { Ok(VXLAN.to_owned()) }
    }

    /// Creates or repairs the interface and its routes, and returns its MTU. A trial adds a `WireGuard` interface without routes.
    pub(super) fn configure(
        &self,
        directory: &Path,
        peers: &[Host],
        is_trial: bool,
    ) -> io::Result<u32> {
        let links = Links::of_host()?;
        let uplink = interface_with(&links, self.address)?;
        let overhead = if self.settings.is_encrypted { WIREGUARD_BYTES } else { VXLAN_BYTES };
        let mtu = underlay_mtu(&links, uplink.filter(|_| !self.address.is_loopback()))
            .min(self.settings.mtu.unwrap_or(u32::MAX))
            .saturating_sub(overhead);
        let plain = Self { settings: Settings { is_encrypted: false, ..self.settings }, ..*self };
        let configured = Self::load(directory);
        if configured != Some(*self) || links.index(&self.name()?).is_err() {
            // The sessions of a trial continue.
            if configured == Some(plain) { links.delete(VXLAN) } else { remove(directory) }?;
            fs::write(directory.join(FILE), serde_json::to_vec(self)?)?;
            if !self.settings.is_encrypted {
                self.create_vxlan(&links, uplink.is_some())?;
            }
        }
        if self.settings.is_encrypted {
            wireguard::ensure(&links, directory, mtu, peers)?;
        } else if !is_trial {
            links.delete(&wireguard::name()?)?;
        } else if let Err(error) = wireguard::ensure(&links, directory, mtu, peers) {
            // The cluster has a condition for it.
            tracing::debug!(%error, "cannot test the encrypted links");
        }
        let name = self.name()?;
        links.change(0, Message::SetLink(link(&name, [LinkAttribute::Mtu(mtu)])))?;
        veth::prepare(&name)?;
        let own = gateway(self.subnet);
        links.add_address(&name, own, own.into())?;
        links.set_up(&name)?;
        forwarding::enable(uplink)?;
        self.route(&links, peers)?;
        Ok(mtu)
    }

    fn create_vxlan(&self, links: &Links, is_local: bool) -> io::Result<()> {
        let mut options =
            vec![InfoVxlan::Id(VXLAN_ID), InfoVxlan::Port(VXLAN_PORT), InfoVxlan::Learning(false)];
        // The checksum lets the receiver merge segments. A NAT in the same kernel corrupts it while the inner one is offloaded.
        options.push(InfoVxlan::UDPCsum(is_local));
        options.extend(is_local.then_some(InfoVxlan::Local(self.address)));
        let info = vec![LinkInfo::Kind(InfoKind::Vxlan), LinkInfo::Data(InfoData::Vxlan(options))];
        let attributes = [LinkAttribute::LinkInfo(info), LinkAttribute::Address(mac(self.subnet))];
        links.change(CREATE, Message::NewLink(link(VXLAN, attributes)))
    }

    fn route(&self, links: &Links, peers: &[Host]) -> io::Result<()> {
        let (name, range) = (self.name()?, self.settings.range);
        let index = links.index(&name)?;
        let to = |destination: Ipv4Net| {
            let mut message = route(nix::libc::RT_TABLE_MAIN, RouteType::Unicast);
            message.header.destination_prefix_length = destination.prefix_len();
            message.header.scope = RouteScope::Link;
            message.attributes = vec![
                RouteAttribute::Destination(RouteAddress::Inet(destination.network())),
                RouteAttribute::PrefSource(RouteAddress::Inet(gateway(self.subnet))),
                RouteAttribute::Oif(index),
            ];
            message
        };
        // Gives the host's connections to services their source address, and keeps unused addresses off the uplink.
        links.change(REPLACE, Message::NewRoute(to(range)))?;
        if self.settings.is_encrypted {
            return Ok(());
        }
        let via = |subnet: Ipv4Net| {
            let mut message = to(subnet);
            (message.header.scope, message.header.flags) =
                (RouteScope::Universe, RouteFlags::Onlink);
            message.attributes.push(RouteAttribute::Gateway(RouteAddress::Inet(gateway(subnet))));
            message
        };
        for Host { subnet, address, .. } in peers {
            links.change(REPLACE, Message::NewNeighbour(neighbour(index, *subnet)))?;
            links.change(REPLACE, Message::NewNeighbour(forwarding(index, *subnet, *address)))?;
            links.change(REPLACE, Message::NewRoute(via(*subnet)))?;
        }
        for (subnet, interface) in links::routes() {
            if interface == name && subnet != range && peers.iter().all(|it| it.subnet != subnet) {
                // A route that another program has added may not match, and is left to that program.
                let _ = links.change(0, Message::DelRoute(via(subnet)));
                let _ = links.change(0, Message::DelNeighbour(neighbour(index, subnet)));
                let _ = links.change(
                    0,
                    Message::DelNeighbour(forwarding(index, subnet, Ipv4Addr::UNSPECIFIED)),
                );
            }
        }
        Ok(())
    }
}

/// Deletes the tunnel, including one that was created with another state directory.
pub(super) fn remove(directory: &Path) -> io::Result<()> {
    let links = Links::of_host()?;
    links::names()?
        .iter()
        .filter(|it| it.starts_with("msl-"))
        .try_for_each(|it| links.delete(it))?;
    match fs::remove_file(directory.join(FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Returns a route of the host that overlaps `range`, with its interface.
pub(crate) fn overlapping_route(range: Ipv4Net) -> Option<(Ipv4Net, String)> {
    // VPN clients replace the default route with two /1 routes.
    let mut foreign = links::routes()
        .into_iter()
        .filter(|(to, name)| to.prefix_len() > 1 && !name.starts_with("msl"));
    foreign.find(|(to, _)| to.contains(&range) || range.contains(to))
}

/// Derives the MAC address of a host's VXLAN interface, so that hosts need not exchange it.
fn mac(subnet: Ipv4Net) -> Vec<u8> {
    [[0x02, 0x6f].as_slice(), &gateway(subnet).octets()].concat()
}

fn neighbour(index: u32, subnet: Ipv4Net) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    message.header.family = AddressFamily::Inet;
    (message.header.ifindex, message.header.state) = (index, NeighbourState::Permanent);
    message.attributes = vec![
        NeighbourAttribute::Destination(NeighbourAddress::Inet(gateway(subnet))),
        NeighbourAttribute::LinkLayerAddress(mac(subnet)),
    ];
    message
}

/// Builds the entry of the forwarding database that leads to a peer.
fn forwarding(index: u32, subnet: Ipv4Net, address: Ipv4Addr) -> NeighbourMessage {
    let mut message = neighbour(index, subnet);
    (message.header.family, message.header.flags) = (AddressFamily::Bridge, NeighbourFlags::Own);
    message.attributes[0] = NeighbourAttribute::Destination(NeighbourAddress::Inet(address));
    message
}

/// Returns the index of the interface that has an address.
fn interface_with(links: &Links, address: Ipv4Addr) -> io::Result<Option<u32>> {
    let (mut found, mut request) = (None, AddressMessage::default());
    request.header.family = AddressFamily::Inet;
    links.0.request(NLM_F_DUMP, Message::GetAddress(request), |message| {
        if let Message::NewAddress(it) = message
            && it.attributes.contains(&AddressAttribute::Local(IpAddr::V4(address)))
        {
            found = Some(it.header.index);
        }
    })?;
    Ok(found)
}

/// Returns the MTU of an interface, or else of the default route's.
fn underlay_mtu(links: &Links, index: Option<u32>) -> u32 {
    let default =
        || links.index(&links::routes().into_iter().find(|(to, _)| to.prefix_len() == 0)?.1).ok();
    let of = |index: u32| links.0.interface_mtu(index).ok();
    // An address on the loopback interface is announced through other interfaces.
    let own = index.filter(|it| links.index("lo").ok() != Some(*it));
    own.or_else(default).and_then(of).unwrap_or(ETHERNET_MTU)
}
