//! Creates interfaces, addresses and routes through rtnetlink.

use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::path::Path;

use ipnet::Ipv4Net;
use netlink_packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE};
use netlink_packet_route::address::{AddressAttribute, AddressMessage};
use netlink_packet_route::link::{
    InfoBridgePort, InfoData, InfoKind, InfoPortData, InfoPortKind, InfoVeth, LinkAttribute,
    LinkFlags, LinkInfo, LinkMessage,
};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteProtocol, RouteScope, RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage as Message};

use super::in_network;
use super::netlink::Netlink;

/// The flags of a request that fails if the object exists.
pub const CREATE: u16 = NLM_F_CREATE | NLM_F_EXCL;
/// The flags of a request that replaces an existing object.
pub const REPLACE: u16 = NLM_F_CREATE | NLM_F_REPLACE;
const ETHERNET_MTU: u32 = 1500;

/// The interfaces of one network namespace.
#[derive(Debug)]
pub struct Links(pub Netlink);

/// A veth pair between the host and a container.
#[derive(Debug)]
pub struct Veth<'a> {
    /// The start of the host end's name, which ends with the container's address.
    pub prefix: &'a str,
    /// The path of the container's network namespace.
    pub namespace: &'a Path,
    /// The name of the container's end.
    pub interface: &'a str,
    /// The MTU of both ends.
    pub mtu: u32,
}

impl Links {
    /// Opens the calling thread's network namespace.
    pub fn of_host() -> io::Result<Self> {
        Netlink::open(None).map(Self)
    }

    /// Opens the network namespace that is mounted at a path.
    pub fn of(namespace: &Path) -> io::Result<Self> {
        in_network(namespace, Self::of_host)
    }

    /// Sends a change, and waits for its acknowledgement.
    pub fn change(&self, flags: u16, message: Message) -> io::Result<()> {
        self.0.request(NLM_F_ACK | flags, message, drop)
    }

    /// Returns the index of an interface.
    pub fn index(&self, name: &str) -> io::Result<u32> {
        self.0.interface_index(name)
    }

    /// Brings an interface up.
    pub fn set_up(&self, name: &str) -> io::Result<()> {
        let mut message = link(name, []);
        (message.header.flags, message.header.change_mask) = (LinkFlags::Up, LinkFlags::Up);
        self.change(0, Message::SetLink(message))
    }

    /// Creates an interface unless it exists, and brings it up.
    pub fn ensure(&self, name: &str, kind: InfoKind, setting: LinkAttribute) -> io::Result<()> {
        let kind = LinkAttribute::LinkInfo(vec![LinkInfo::Kind(kind)]);
        is_new(self.change(CREATE, Message::NewLink(link(name, [kind, setting]))))?;
        self.set_up(name)
    }

    /// Deletes an interface if it exists.
    pub fn delete(&self, name: &str) -> io::Result<()> {
        match self.change(0, Message::DelLink(link(name, []))) {
            Err(error) if error.raw_os_error() == Some(nix::libc::ENODEV) => Ok(()),
            result => result,
        }
    }

    /// Creates a veth pair for the first free address, and returns the address and the host end's name.
    ///
    /// Interface names are unique, so the pair itself reserves the address among all agents of the host.
    pub fn claim_address(
        &self,
        veth: &Veth<'_>,
        candidates: impl Iterator<Item = Ipv4Addr>,
    ) -> io::Result<Option<(Ipv4Addr, String)>> {
        let (namespace, mtu) = (File::open(veth.namespace)?, LinkAttribute::Mtu(veth.mtu));
        for address in candidates {
            let name = format!("{}{:08x}", veth.prefix, address.to_bits());
            let namespace = LinkAttribute::NetNsFd(namespace.as_raw_fd());
            let peer = link(veth.interface, [namespace, mac_address(address), mtu.clone()]);
            let info = LinkAttribute::LinkInfo(vec![
                LinkInfo::Kind(InfoKind::Veth),
                LinkInfo::Data(InfoData::Veth(InfoVeth::Peer(peer))),
            ]);
            // udev would replace a random address shortly after the container has cached it.
            let mac = LinkAttribute::Address([[0x02, 0x6e].as_slice(), &address.octets()].concat());
            if is_new(self.change(CREATE, Message::NewLink(link(&name, [info, mac, mtu.clone()]))))?
            {
                self.set_up(&name)?;
                return Ok(Some((address, name)));
            }
        }
        Ok(None)
    }

    /// Adds an interface to a bridge, in hairpin mode so that a container can reach its own host ports.
    pub fn join_bridge(&self, name: &str, bridge: &str) -> io::Result<()> {
        let controller = LinkAttribute::Controller(self.index(bridge)?);
        self.change(0, Message::SetLink(link(name, [controller])))?;
        let hairpin = InfoPortData::BridgePort(vec![InfoBridgePort::HairpinMode(true)]);
        let info = vec![LinkInfo::PortKind(InfoPortKind::Bridge), LinkInfo::PortData(hairpin)];
        self.change(0, Message::NewLink(link(name, [LinkAttribute::LinkInfo(info)])))
    }

    /// Assigns the address `local`, with a route to `peers`.
    pub fn add_address(&self, name: &str, local: Ipv4Addr, peers: Ipv4Net) -> io::Result<()> {
        let mut message = AddressMessage::default();
        message.header.family = AddressFamily::Inet;
        message.header.prefix_len = peers.prefix_len();
        message.header.index = self.index(name)?;
        message.attributes = vec![AddressAttribute::Local(local.into())];
        message.attributes.push(if peers.prefix_len() == 32 {
            AddressAttribute::Address(peers.addr().into())
        } else {
            AddressAttribute::Broadcast(peers.broadcast())
        });
        self.change(REPLACE, Message::NewAddress(message))
    }

    /// Returns the first IPv4 address of an interface, if both exist.
    pub fn address(&self, name: &str) -> io::Result<Option<Ipv4Net>> {
        let Ok(index) = self.index(name) else { return Ok(None) };
        let mut found = None;
        self.0.request(NLM_F_DUMP, Message::GetAddress(AddressMessage::default()), |message| {
            let Message::NewAddress(it) = message else { return };
            for attribute in it.attributes.iter().filter(|_| it.header.index == index) {
                if let AddressAttribute::Local(std::net::IpAddr::V4(address)) = attribute {
                    found = found.or(Ipv4Net::new(*address, it.header.prefix_len).ok());
                }
            }
        })?;
        Ok(found)
    }

    /// Selects the source address of connections to the local address `destination`.
    pub fn set_local_source(
        &self,
        name: &str,
        destination: Ipv4Addr,
        source: Ipv4Addr,
    ) -> io::Result<()> {
        let mut message = route(nix::libc::RT_TABLE_LOCAL, RouteType::Local);
        (message.header.scope, message.header.destination_prefix_length) = (RouteScope::Host, 32);
        message.attributes = vec![
            RouteAttribute::Destination(RouteAddress::Inet(destination)),
            RouteAttribute::PrefSource(RouteAddress::Inet(source)),
            RouteAttribute::Oif(self.index(name)?),
        ];
        self.change(REPLACE, Message::NewRoute(message))
    }

    /// Routes one loopback address through a gateway, whose interface needs `route_localnet`.
    pub(super) fn export_loopback_address(
        &self,
        destination: Ipv4Addr,
        gateway: Ipv4Addr,
        source: Ipv4Addr,
    ) -> io::Result<()> {
        // That table has the route to 127.0.0.0/8, and comes first.
        let mut message = route(nix::libc::RT_TABLE_LOCAL, RouteType::Unicast);
        message.header.destination_prefix_length = 32;
        message.attributes = vec![
            RouteAttribute::Destination(RouteAddress::Inet(destination)),
            RouteAttribute::Gateway(RouteAddress::Inet(gateway)),
            RouteAttribute::PrefSource(RouteAddress::Inet(source)),
        ];
        self.change(REPLACE, Message::NewRoute(message))
    }

    /// Adds a default route unless there is one.
    pub fn add_default_route(&self, gateway: Ipv4Addr, source: Ipv4Addr) -> io::Result<()> {
        let mut message = route(nix::libc::RT_TABLE_MAIN, RouteType::Unicast);
        message.attributes = vec![
            RouteAttribute::Gateway(RouteAddress::Inet(gateway)),
            RouteAttribute::PrefSource(RouteAddress::Inet(source)),
        ];
        is_new(self.change(CREATE, Message::NewRoute(message))).map(drop)
    }
}

/// Derives a MAC address from an IP address, so that ARP caches stay valid when the IP address is reused.
pub fn mac_address(address: Ipv4Addr) -> LinkAttribute {
    LinkAttribute::Address([[0x02, 0x6d].as_slice(), &address.octets()].concat())
}

/// Lists the names of the interfaces in the calling thread's network namespace.
pub(super) fn names() -> io::Result<Vec<String>> {
    let listed = fs::read_to_string("/proc/thread-self/net/dev")?;
    Ok(listed.lines().filter_map(|it| Some(it.split_once(':')?.0.trim().to_owned())).collect())
}

/// Lists the destinations and interfaces of the host's main IPv4 routing table.
pub fn routes() -> Vec<(Ipv4Net, String)> {
    let table = fs::read_to_string("/proc/thread-self/net/route").unwrap_or_default();
    let parse = |line: &str| {
        let columns: Vec<_> = line.split_whitespace().collect();
        let address = |column: usize| {
            Some(Ipv4Addr::from(u32::from_str_radix(columns.get(column)?, 16).ok()?.to_ne_bytes()))
        };
        Some((Ipv4Net::with_netmask(address(1)?, address(7)?).ok()?, columns[0].to_owned()))
    };
    table.lines().filter_map(parse).collect()
}

/// Reads a numeric sysfs property of the named interface, or else of the one with the default route.
pub fn uplink_property(name: Option<&str>, property: &str) -> Option<u32> {
    let default = || Some(routes().into_iter().find(|(to, _)| to.prefix_len() == 0)?.1);
    let name = name.map(str::to_owned).or_else(default)?;
    fs::read_to_string(format!("/sys/class/net/{name}/{property}")).ok()?.trim().parse().ok()
}

/// Returns the MTU for container interfaces: the uplink's, at most that of Ethernet.
pub fn container_mtu(uplink: Option<&str>) -> u32 {
    uplink_property(uplink, "mtu").map_or(ETHERNET_MTU, |mtu| mtu.min(ETHERNET_MTU))
}

/// Converts the result of an exclusive creation to whether the object was created.
pub fn is_new(result: io::Result<()>) -> io::Result<bool> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        result => result.map(|()| true),
    }
}

pub(super) fn link(name: &str, attributes: impl IntoIterator<Item = LinkAttribute>) -> LinkMessage {
    let mut message = LinkMessage::default();
    message.attributes.push(LinkAttribute::IfName(name.to_owned()));
    message.attributes.extend(attributes);
    message
}

pub(super) fn route(table: u8, kind: RouteType) -> RouteMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = AddressFamily::Inet;
    message.header.protocol = RouteProtocol::Boot;
    (message.header.table, message.header.kind) = (table, kind);
    message
}
