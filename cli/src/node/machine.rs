//! This machine's addresses, and what distinguishes it from a copy of its disk.

use std::fs;
use std::net::{IpAddr, UdpSocket};

use cli_client::interfaces::{interfaces, ip_of};
use nix::ifaddrs::InterfaceAddress;

/// A documentation address (RFC 5737), which only a default route leads to.
const DEFAULT_ROUTE: &str = "203.0.113.1:9";

/// Returns the address on the route to `peer`.
fn routed(peer: &str) -> Option<IpAddr> {
    let socket =
        UdpSocket::bind(if peer.starts_with('[') { "[::]:0" } else { "0.0.0.0:0" }).ok()?;
    // Connecting a datagram socket only selects the route and sends nothing.
    socket.connect(peer).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

pub(super) fn has_default_route() -> bool {
    routed(DEFAULT_ROUTE).is_some()
}

/// Returns the address on the route to `master`, or else on the default route or any interface.
pub(super) fn own_address(master: Option<&str>) -> Option<IpAddr> {
    let is_usable =
        |ip: &IpAddr| matches!(ip, IpAddr::V4(ip) if !ip.is_loopback() && !ip.is_link_local());
    let any_interface = || {
        // The cluster network's own interfaces outlast the daemons.
        interfaces()
            .iter()
            .filter(|it| !it.interface_name.starts_with("msl"))
            .filter_map(ip_of)
            .find(is_usable)
    };
    routed(master.unwrap_or(DEFAULT_ROUTE)).or_else(any_interface)
}

/// Returns an IPv6 address that other hosts may reach.
pub(super) fn ipv6_address() -> Option<IpAddr> {
    let is_usable = |ip: &IpAddr| matches!(ip, IpAddr::V6(ip) if !ip.is_loopback() && !ip.is_unicast_link_local());
    interfaces().iter().filter_map(ip_of).find(is_usable)
}

/// Lists each interface with the firmware's id of the machine and its own MAC address. Hypervisors change both in a clone,
/// unlike `/etc/machine-id`.
fn identities() -> Vec<(String, String)> {
    let firmware = fs::read_to_string("/sys/class/dmi/id/product_uuid").unwrap_or_default();
    let identity = |it: InterfaceAddress| {
        let mac = it.address?.as_link_addr()?.addr().unwrap_or_default();
        Some((it.interface_name, pki::fingerprint(&[firmware.trim().as_bytes(), &mac].concat())))
    };
    interfaces().into_iter().filter_map(identity).collect()
}

/// Identifies this machine by the interface that has `ip`.
pub(super) fn identify(ip: IpAddr) -> Option<String> {
    let name = interfaces().into_iter().find(|it| ip_of(it) == Some(ip))?.interface_name;
    identities().into_iter().find(|it| it.0 == name).map(|it| it.1)
}

/// Returns whether [`identify`] has returned `recorded` on other hardware.
pub(super) fn is_other(recorded: Option<&str>) -> bool {
    recorded.is_some_and(|recorded| identities().iter().all(|it| it.1 != recorded))
}
