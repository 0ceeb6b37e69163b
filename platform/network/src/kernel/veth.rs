//! Connects a container to its host with a routed veth pair. Without a bridge, every packet passes the host's rules, and
//! no container can answer for another's address.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use ipnet::Ipv4Net;

use super::links::{Links, Veth};
use super::{in_network, sysctl};
use crate::model::gateway;

const PREFIX: &str = "mslv";
/// The address of Docker's name server, which many configurations of nginx name. A container routes it to its host.
pub(super) const DOCKER_RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// Returns the name of the host's end for a container's address.
pub(crate) fn name(address: Ipv4Addr) -> String {
    format!("{PREFIX}{:08x}", address.to_bits())
}

/// Returns whether a container has this address.
pub(crate) fn exists(address: Ipv4Addr) -> bool {
    Links::of_host()
        .and_then(|it| it.index(&name(address)))
        .map_or_else(|error| error.raw_os_error() != Some(nix::libc::ENODEV), |_| true)
}

/// Gives a namespace the first free address among `candidates`, and a default route.
pub(crate) fn connect(
    (namespace, interface): (&Path, &str),
    (subnet, mtu): (Ipv4Net, u32),
    candidates: Vec<Ipv4Addr>,
) -> io::Result<Ipv4Addr> {
    let (host, gateway) = (Links::of_host()?, gateway(subnet));
    let claimed = host.claim_address(
        &Veth { prefix: PREFIX, namespace, interface, mtu },
        candidates.into_iter(),
    )?;
    let (address, name) =
        claimed.ok_or_else(|| io::Error::other(format!("no address is free in {subnet}")))?;
    prepare(&name)?;
    host.add_address(&name, gateway, address.into())?;
    let container = in_network(namespace, || {
        // The kernel may lack IPv6.
        let _ = sysctl(&format!("ipv6/conf/{interface}/disable_ipv6"), "1");
        sysctl(&format!("ipv4/conf/{interface}/route_localnet"), "1")?;
        Links::of_host()
    })?;
    container.set_up(interface)?;
    container.add_address(interface, address, gateway.into())?;
    container.add_default_route(gateway, address)?;
    container.export_loopback_address(DOCKER_RESOLVER, gateway, address)?;
    Ok(address)
}

/// Sets the parameters of one of the host's interfaces on the network.
pub(super) fn prepare(interface: &str) -> io::Result<()> {
    // The rules filter only IPv4, and a link-local address would lead to the host's ports.
    match sysctl(&format!("ipv6/conf/{interface}/disable_ipv6"), "1") {
        Err(error) if Path::new("/proc/sys/net/ipv6").exists() => return Err(error),
        _ => {}
    }
    sysctl(&format!("ipv4/conf/{interface}/route_localnet"), "1")?;
    sysctl(&format!("ipv4/conf/{interface}/forwarding"), "1")
}

/// Deletes the pair of a container.
pub(crate) fn disconnect(address: Ipv4Addr) -> io::Result<()> {
    Links::of_host()?.delete(&name(address))
}
