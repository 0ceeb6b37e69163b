//! The built-in plugin behind the default `bridge` network, the counterpart of Docker's `docker0`.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::sync::Once;

use agent_config::network::NetworkFlags;
use ipnet::Ipv4Net;
use netlink_packet_route::link::InfoKind;
use serde_json::{Value, json};

use super::config::Network;
use super::port_mapper;
use crate::container::namespaces;
use crate::isolators::network::dns_relay::{self, DnsRelay};
use crate::isolators::network::kernel::iptables::{Firewall, Rule};
use crate::isolators::network::kernel::links::{self, Links, Veth};
use crate::isolators::network::kernel::{forwarding, sysctl};
use crate::isolators::network::resolver;

pub(super) const NETWORK: &str = "bridge";
pub(super) const PLUGIN: &str = "mesolith-bridge";
const INTERFACE: &str = "mesolith0";
/// The start of the names of the containers' links.
const PREFIX: &str = "vethmb";

/// Describes the network that applies when no configuration file defines `bridge`.
pub(super) fn network(flags: &NetworkFlags) -> Network {
    let subnet = flags.network_bridge_subnet.map(|subnet| subnet.to_string());
    let plugins = vec![
        json!({ "type": PLUGIN, "subnet": subnet, "uplink": flags.eth0_name }),
        json!({ "type": port_mapper::PLUGIN, "loopback": true, "capabilities": { "portMappings": true } }),
    ];
    Network { name: NETWORK.to_owned(), version: "1.0.0".to_owned(), plugins }
}

/// Connects a namespace to the bridge, and returns the CNI result.
pub(super) fn add(
    config: &Value,
    namespace: &Path,
    interface: &str,
    relay: &DnsRelay,
) -> io::Result<Value> {
    let host = Links::of_host()?;
    let subnet = create(&host, config["subnet"].as_str().and_then(|it| it.parse().ok()))?;
    let (gateway, requested) = (subnet.addr(), config["args"]["cni"]["ips"][0].as_str());
    let wanted = requested.map(str::parse::<Ipv4Addr>);
    let candidates = subnet
        .hosts()
        .filter(|it| *it != gateway && wanted.as_ref().is_none_or(|wanted| *wanted == Ok(*it)));
    let veth = Veth {
        prefix: PREFIX,
        namespace,
        interface,
        mtu: links::container_mtu(config["uplink"].as_str()),
    };
    let Some((address, host_end)) = host.claim_address(&veth, candidates)? else {
        return Err(io::Error::other(match requested {
            Some(address) => format!("address {address} is in use or outside {}", subnet.trunc()),
            None => format!("no address is free in {}", subnet.trunc()),
        }));
    };
    host.join_bridge(&host_end, INTERFACE)?;
    let container = namespaces::in_network(namespace, || {
        // The kernel may lack IPv6.
        let _ = sysctl(&format!("ipv6/conf/{interface}/disable_ipv6"), "1");
        Links::of_host()
    })?;
    container.add_address(interface, address, subnet)?;
    container.set_up(interface)?;
    container.add_default_route(gateway, address)?;
    if needs_relay() {
        relay.ensure(subnet, PREFIX);
    }
    Ok(
        json!({ "ips": [{ "address": format!("{address}/{}", subnet.prefix_len()), "gateway": gateway }] }),
    )
}

/// Repairs the bridge and its rules for containers that are already connected.
pub(super) fn restore(config: &Value, relay: &DnsRelay) -> io::Result<()> {
    let configured = config["subnet"].as_str().and_then(|it| it.parse().ok());
    let subnet = create(&Links::of_host()?, configured)?;
    if needs_relay() {
        relay.ensure(subnet, PREFIX);
    }
    Ok(())
}

/// Returns whether containers can reach none of the host's name servers, and so ask the gateway.
fn needs_relay() -> bool {
    resolver::on_loopback().is_some() && resolver::for_namespace(false).nameservers.is_empty()
}

/// Warns if firewalld rejects the bridge's traffic, which iptables rules cannot override.
fn check_firewalld() {
    const NO_ZONE: i32 = 2;
    let zone =
        Command::new("firewall-cmd").arg(format!("--get-zone-of-interface={INTERFACE}")).output();
    if zone.is_ok_and(|it| it.status.code() == Some(NO_ZONE)) {
        tracing::warn!(
            "firewalld blocks bridged containers; run 'firewall-cmd --permanent --zone=trusted --add-interface={INTERFACE}' and reload it"
        );
    }
}

/// Disconnects a namespace, which frees its address.
pub(super) fn delete(namespace: &Path, interface: &str) -> io::Result<()> {
    if namespaces::is_persisted(namespace) {
        Links::of(namespace)?.delete(interface)
    } else {
        Ok(())
    }
}

/// Creates or repairs the bridge and its rules, and returns its address.
fn create(host: &Links, configured: Option<Ipv4Net>) -> io::Result<Ipv4Net> {
    static FIREWALLD: Once = Once::new();
    FIREWALLD.call_once(|| drop(std::thread::Builder::new().spawn(check_firewalld)));
    let firewall = Firewall::lock()?;
    let subnet = match (host.address(INTERFACE)?, configured) {
        (Some(current), Some(configured)) if current != with_gateway(configured) => {
            return Err(io::Error::other(format!(
                "{INTERFACE} has the address {current}, which differs from --network-bridge-subnet; \
                 stop its containers and run 'ip link delete {INTERFACE}'"
            )));
        }
        (Some(current), _) => current,
        (None, configured) => {
            configured.or_else(unused_subnet).map(with_gateway).ok_or_else(|| {
                io::Error::other(
                    "every default subnet overlaps a host route; set --network-bridge-subnet",
                )
            })?
        }
    };
    firewall.replace(INTERFACE, &rules(subnet))?;
    host.ensure(INTERFACE, InfoKind::Bridge, links::mac_address(subnet.addr()))?;
    host.add_address(INTERFACE, subnet.addr(), subnet)?;
    let _ = sysctl(&format!("ipv6/conf/{INTERFACE}/accept_ra"), "0");
    sysctl(&format!("ipv4/conf/{INTERFACE}/route_localnet"), "1")?;
    forwarding::enable(None)?;
    Ok(subnet)
}

fn rules(subnet: Ipv4Net) -> Vec<Rule> {
    let (gateway, server, subnet) = (subnet.addr(), dns_relay::address(subnet), subnet.trunc());
    let mut rules =
        vec![Rule::new("filter", "FORWARD", format!("-i {INTERFACE} -o {INTERFACE} -j ACCEPT"))];
    rules.extend(Rule::gateway(INTERFACE));
    let masqueraded = [
        format!("-s {subnet} ! -o {INTERFACE}"),
        format!("-s {subnet} -o {INTERFACE} -m conntrack --ctstate DNAT"),
        format!("-s 127.0.0.0/8 -o {INTERFACE}"),
    ];
    rules.extend(
        masqueraded.map(|it| Rule::new("nat", "POSTROUTING", format!("{it} -j MASQUERADE"))),
    );
    if needs_relay() {
        rules.extend(["tcp", "udp"].map(|protocol| {
            let query = format!("-i {INTERFACE} -d {gateway} -p {protocol} --dport 53");
            Rule::new("nat", "PREROUTING", format!("{query} -j DNAT --to-destination {server}"))
                .fallback()
        }));
    }
    rules
}

/// Gives a bare subnet its first host address.
fn with_gateway(subnet: Ipv4Net) -> Ipv4Net {
    let first = subnet.hosts().next().filter(|_| subnet == subnet.trunc());
    first.and_then(|first| Ipv4Net::new(first, subnet.prefix_len()).ok()).unwrap_or(subnet)
}

/// Returns the first of Docker's default subnets that overlaps no route or name server of the host.
fn unused_subnet() -> Option<Ipv4Net> {
    // VPN clients replace the default route with two /1 routes.
    let mut used: Vec<_> =
        links::routes().into_iter().map(|(to, _)| to).filter(|to| to.prefix_len() > 1).collect();
    let servers = resolver::for_namespace(false).nameservers;
    used.extend(servers.iter().flat_map(|it| it.parse::<Ipv4Addr>()).map(Ipv4Net::from));
    let large = (17..32).flat_map(|it| Ipv4Net::new(Ipv4Addr::new(172, it, 0, 0), 16));
    let small = (0..16).flat_map(|it| Ipv4Net::new(Ipv4Addr::new(192, 168, it * 16, 0), 20));
    large.chain(small).find(|it| !used.iter().any(|used| used.contains(it) || it.contains(used)))
}
