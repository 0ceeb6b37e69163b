//! This machine's network interfaces.

use std::net::IpAddr;

use nix::ifaddrs::{InterfaceAddress, getifaddrs};

pub fn interfaces() -> Vec<InterfaceAddress> {
    getifaddrs().map_or_default(Iterator::collect)
}

pub fn ip_of(interface: &InterfaceAddress) -> Option<IpAddr> {
    let address = interface.address?;
    address
        .as_sockaddr_in()
        .map(|it| it.ip().into())
        .or(address.as_sockaddr_in6().map(|it| it.ip().into()))
}

pub fn has_address(ip: IpAddr) -> bool {
    ip.is_loopback() || interfaces().iter().any(|it| ip_of(it) == Some(ip))
}
