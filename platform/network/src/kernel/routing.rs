//! Reads the host's IPv4 routes in all tables, including those that a VPN selects with policy rules.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};

use host_record::{ENTRIES_MAX, Route};
use ipnet::Ipv4Net;
use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteMessage, RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage as Message};
use nix::libc::{RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV4_RULE, RTNLGRP_LINK};
use nix::sys::socket::{NetlinkAddr, bind};
use rustix::io::Errno;
use rustix::net::{SocketFlags, SocketType, socket_with};

use super::links::Links;

/// The start of the names of Mesolith's interfaces.
const OWN_PREFIX: &str = "msl";

/// Lists the routes of other programs, largest first. It omits default routes, and the two /1 routes with which VPN
/// clients replace one.
pub fn foreign_routes() -> io::Result<Vec<Route>> {
    let mut found = BTreeSet::new();
    Links::of_host()?.0.request(NLM_F_DUMP, Message::GetRoute(request()), |message| {
        if let Message::NewRoute(route) = message
            && route.header.kind == RouteType::Unicast
            && route.header.destination_prefix_length > 1
        {
            found.extend(
                decode(&route).map(|(to, index, table)| (to.prefix_len(), to, index, table)),
            );
        }
    })?;
    let named =
        found.into_iter().map(|(_, to, index, table)| Route { to, interface: name(index), table });
    Ok(named.filter(|it| !it.interface.starts_with(OWN_PREFIX)).take(ENTRIES_MAX).collect())
}

/// Returns the route that the kernel selects for an address of the cluster network, if it is that of a policy rule.
pub(crate) fn diversion(address: Ipv4Addr) -> Option<Route> {
    let (mut request, mut found) = (request(), None);
    request.header.destination_prefix_length = 32;
    request.header.flags = RouteFlags::LookupTable | RouteFlags::FibMatch;
    request.attributes.push(RouteAttribute::Destination(RouteAddress::Inet(address)));
    let receive = |message| {
        if let Message::NewRoute(route) = message {
            found = decode(&route).filter(|_| route.header.kind == RouteType::Unicast);
        }
    };
    Links::of_host().ok()?.0.request(NLM_F_ACK, Message::GetRoute(request), receive).ok()?;
    let (to, index, table) = found?;
    Some(Route { to, interface: name(index), table })
        .filter(|it| table.is_some() && !it.interface.starts_with(OWN_PREFIX))
}

/// Detects changes of the routes in the network namespace in which it is first used.
#[derive(Debug, Default)]
pub(crate) struct Changes(Option<OwnedFd>);

impl Changes {
    /// Returns whether a route or a policy rule may have changed since the last call.
    pub(crate) fn take(&mut self) -> bool {
        if self
            .0
            .as_ref()
            .is_some_and(|it| rustix::io::read(it, &mut [0_u8; 1]) == Err(Errno::AGAIN))
        {
            return false;
        }
        // A new subscription has no backlog.
        self.0 = subscribe().ok();
        true
    }
}

fn subscribe() -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(rustix::net::AddressFamily::NETLINK, SocketType::RAW, flags, None)?;
    // The kernel does not report the routes that it removes with an interface or an address.
    let groups = [RTNLGRP_LINK, RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV4_RULE];
    let mask = groups.into_iter().fold(0_u32, |mask, group| mask | (1 << (group - 1)));
    bind(socket.as_raw_fd(), &NetlinkAddr::new(0, mask))?;
    Ok(socket)
}

fn request() -> RouteMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = AddressFamily::Inet;
    message
}

/// Returns the destination, the index of the interface, and the table unless it is the main one.
fn decode(route: &RouteMessage) -> Option<(Ipv4Net, u32, Option<u32>)> {
    let (mut to, mut index, mut table) = (Ipv4Addr::UNSPECIFIED, 0, u32::from(route.header.table));
    for attribute in &route.attributes {
        match attribute {
            RouteAttribute::Destination(RouteAddress::Inet(address)) => to = *address,
            RouteAttribute::Oif(value) => index = *value,
            RouteAttribute::Table(value) => table = *value,
            _ => {}
        }
    }
    let to = Ipv4Net::new(to, route.header.destination_prefix_length).ok()?;
    Some((to, index, (table != u32::from(nix::libc::RT_TABLE_MAIN)).then_some(table)))
}

fn name(index: u32) -> String {
    let name = (index > 0).then(|| nix::net::if_::if_indextoname(index).ok()).flatten();
    name.map_or_default(|it| it.to_string_lossy().into_owned())
}
