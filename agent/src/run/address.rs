//! Chooses the IP address that the agent advertises.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

use agent_config::Flags;

/// Documentation addresses (RFC 5737, RFC 3849), which only a default route leads to.
const DEFAULT_ROUTES: [&str; 2] = ["203.0.113.1:9", "[2001:db8::1]:9"];

/// Returns the configured address. An agent that listens on all addresses uses the one on the route to a master, or else
/// that of the default route.
pub(super) fn advertised_ip(config: &Flags) -> IpAddr {
    if let Some(ip) = config.advertise_ip.or(Some(config.ip()).filter(|ip| !ip.is_unspecified())) {
        return ip;
    }
    let peers = config.master.peers();
    let (ip, warning) = choose(&peers, |peer| source_address(config.ip(), peer));
    if let Some(warning) = warning {
        tracing::warn!("advertising {ip}, {warning}; set --ip or --advertise-ip");
    }
    ip
}

/// Selects an address by the source addresses that `route` returns, with a warning if it may be the wrong one.
fn choose(
    peers: &[String],
    route: impl Fn(&str) -> Option<IpAddr>,
) -> (IpAddr, Option<&'static str>) {
    let mut loopback = None;
    for ip in peers.iter().filter_map(|peer| route(peer)) {
        if !ip.is_loopback() {
            return (ip, None);
        }
        loopback = loopback.or(Some(ip));
    }
    if let Some(ip) = loopback {
        return (
            ip,
            Some("which other hosts cannot reach, because the masters are on loopback addresses"),
        );
    }
    match DEFAULT_ROUTES.into_iter().find_map(route) {
        Some(ip) => (
            ip,
            Some(
                "the address of the default route, because no master can be resolved or routed to",
            ),
        ),
        None => (
            Ipv4Addr::LOCALHOST.into(),
            Some(
                "which other hosts cannot reach, because there is neither a route to a master nor a default route",
            ),
        ),
    }
}

/// Returns the local address on the route to `peer`.
pub(super) fn source_address(any: IpAddr, peer: &str) -> Option<IpAddr> {
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).ok()?;
    // Connecting a datagram socket only selects the route and sends nothing.
    socket.connect(peer).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_master_is_tried_before_the_default_route() {
        for (masters, default_route, expected, warns) in [
            ("retired,remote", "10.0.0.9", "10.0.2.15", false),
            ("local,remote", "10.0.0.9", "10.0.2.15", false),
            ("retired", "10.0.0.9", "10.0.0.9", true),
            ("local", "10.0.0.9", "127.0.0.1", true),
            ("retired", "none", "127.0.0.1", true),
        ] {
            let route = |peer: &str| match peer {
                "retired" => None,
                "remote" => "10.0.2.15".parse().ok(),
                "local" => "127.0.0.1".parse().ok(),
                _ => default_route.parse().ok(),
            };
            let peers: Vec<_> = masters.split(',').map(str::to_owned).collect();
            let (ip, warning) = choose(&peers, route);
            assert_eq!(
                (ip.to_string().as_str(), warning.is_some()),
                (expected, warns),
                "{masters}"
            );
        }
    }
}
