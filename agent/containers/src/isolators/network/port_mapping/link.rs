//! Connects a `network/port_mapping` namespace to the host.
//!
//! The container has the agent's address, so programs can bind and advertise it. Packets cross a point-to-point veth
//! pair under a link-local transit address, and NAT at both ends translates between the two.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;

use agent_model::allocation::Ranges;
use ipnet::{Ipv4AddrRange, Ipv4Net};
use serde::{Deserialize, Serialize};

use crate::container::namespaces::in_network;
use crate::isolators::network::dns_relay::{self, DnsRelay};
use crate::isolators::network::kernel::iptables::{Firewall, Rule};
use crate::isolators::network::kernel::links::{Links, Veth};
use crate::isolators::network::kernel::{conntrack, forwarding, sysctl};
use crate::isolators::network::resolver;

pub(super) const INTERFACE: &str = "eth0";
const PREFIX: &str = "vethmp";
/// The host's address on every link. Transit addresses follow it.
const GATEWAY: Ipv4Addr = Ipv4Addr::new(169, 254, 64, 1);
const LAST_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 95, 254);
/// Contains the gateway and all transit addresses.
const TRANSIT: Ipv4Net = Ipv4Net::new_assert(GATEWAY, 19);
const PROTOCOLS: [&str; 2] = ["tcp", "udp"];

/// The persistent description of a container's link.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Link {
    agent: SocketAddrV4,
    transit: Ipv4Addr,
    host_end: String,
    pub(super) ephemeral: (u64, u64),
}

impl Link {
    pub(super) fn create(
        namespace: &Path,
        agent: SocketAddrV4,
        ephemeral: (u64, u64),
        mtu: u32,
    ) -> io::Result<Self> {
        let (host, veth) =
            (Links::of_host()?, Veth { prefix: PREFIX, namespace, interface: INTERFACE, mtu });
        let claimed =
            host.claim_address(&veth, Ipv4AddrRange::new(GATEWAY, LAST_ADDRESS).skip(1))?;
        let (transit, host_end) =
            claimed.ok_or_else(|| io::Error::other("no transit address is free"))?;

        host.add_address(&host_end, GATEWAY, transit.into())?;
        enable_translation(&host_end)?;
        forwarding::enable(None)?;
        let link = Self { agent, transit, host_end, ephemeral };
        in_network(namespace, || link.configure_container())?;
        Ok(link)
    }

    fn configure_container(&self) -> io::Result<()> {
        let (links, agent, transit) = (Links::of_host()?, *self.agent.ip(), self.transit);
        enable_translation(INTERFACE)?;
        sysctl("ipv4/ip_local_port_range", &format!("{} {}", self.ephemeral.0, self.ephemeral.1))?;
        links.set_up("lo")?;
        links.set_up(INTERFACE)?;
        let mut to_host = Vec::new();
        if agent.is_loopback() {
            links.add_address(INTERFACE, transit, GATEWAY.into())?;
        } else {
            links.add_address(INTERFACE, agent, agent.into())?;
            links.add_address(INTERFACE, transit, GATEWAY.into())?;
            // The agent identifies a v0 executor by the source address of its socket.
            links.set_local_source(INTERFACE, agent, transit)?;
            to_host.push(format!("-d {agent}"));
        }
        links.add_default_route(GATEWAY, if agent.is_loopback() { transit } else { agent })?;
        if let Some(server) = resolver::on_loopback() {
            to_host
                .extend(PROTOCOLS.map(|protocol| format!("-d {server} -p {protocol} --dport 53")));
        }
        let (first, last) = self.ephemeral;
        let mut rules = vec![
            Rule::new(
                "nat",
                "PREROUTING",
                format!("-d {transit} -j DNAT --to-destination {agent}"),
            ),
            Rule::new(
                "nat",
                "POSTROUTING",
                format!("-o {INTERFACE} -j SNAT --to-source {transit}"),
            ),
        ];
        // A listener on an ephemeral port is local. Any other port of the agent's address is looked up on the host.
        rules.push(Rule::new(
            "nat",
            "OUTPUT",
            format!(
                "-d {agent} -p tcp --dport {} -j DNAT --to-destination {GATEWAY}",
                self.agent.port()
            ),
        ));
        rules.extend(PROTOCOLS.map(|it| {
            Rule::new("nat", "OUTPUT", format!("-p {it} --dport {first}:{last} -j RETURN"))
        }));
        rules.extend(to_host.iter().map(|it| {
            Rule::new("nat", "OUTPUT", format!("{it} -j DNAT --to-destination {GATEWAY}"))
        }));
        Firewall::lock()?.replace_here(PREFIX, &rules)
    }

    /// Forwards exactly these ports of the host to the container.
    pub(super) fn forward(&self, owner: &str, ports: &Ranges, relay: &DnsRelay) -> io::Result<()> {
        let Self { transit, host_end, ephemeral: (first, last), .. } = self;
        let (agent, mut rules) = (*self.agent.ip(), Vec::new());
        let destination = if agent.is_loopback() { format!("-d {agent} ") } else { String::new() };
        let to_host = |matches: &str, target: &dyn std::fmt::Display| {
            let text =
                format!("-i {host_end} -d {GATEWAY} {matches} -j DNAT --to-destination {target}");
            Rule::new("nat", "PREROUTING", text).fallback()
        };
        let masquerade = format!("-s {transit} -j MASQUERADE");
        for protocol in PROTOCOLS {
            for (begin, end) in ports.iter().filter(|(begin, _)| *begin <= 65_535) {
                let matches =
                    format!("{destination}-p {protocol} --dport {begin}:{}", end.min(&65_535));
                rules.extend(Rule::forward(&matches, &transit.to_string()));
                let own =
                    format!("-p {protocol} --sport {begin}:{} {masquerade}", end.min(&65_535));
                rules.push(Rule::new("nat", "POSTROUTING", own));
            }
            rules.push(Rule::new(
                "nat",
                "POSTROUTING",
                format!("-p {protocol} {masquerade} --to-ports {first}-{last}"),
            ));
        }
        if resolver::on_loopback().is_some() {
            relay.ensure(TRANSIT, PREFIX);
            let server = dns_relay::address(TRANSIT);
            rules.extend(PROTOCOLS.map(|it| to_host(&format!("-p {it} --dport 53"), &server)));
        }
        rules.push(Rule::new("nat", "POSTROUTING", masquerade));
        // The container would treat a packet from the agent's address as its own.
        for source in ["-m addrtype --src-type LOCAL".to_owned(), format!("-s {agent}")] {
            rules.push(Rule::new(
                "nat",
                "POSTROUTING",
                format!("-o {host_end} {source} -j SNAT --to-source {GATEWAY}"),
            ));
        }
        rules.push(to_host("", &agent));
        let firewall = Firewall::lock()?;
        firewall.replace(PREFIX, &shared_rules())?;
        firewall.replace(owner, &rules)?;
        drop(firewall);
        self.flush_flows();
        conntrack::flush_host_ports(ports);
        Ok(())
    }

    /// Makes incoming UDP flows pass the current rules again.
    pub(super) fn flush_flows(&self) {
        conntrack::flush_forwarded(&[(0, 65_535)], &[self.transit.into()]);
    }
}

fn shared_rules() -> Vec<Rule> {
    let mut rules = Rule::gateway(&format!("{PREFIX}+"));
    let direct = format!("-o {PREFIX}+ -m conntrack ! --ctstate RELATED,ESTABLISHED,DNAT -j DROP");
    rules.push(Rule::new("filter", "OUTPUT", direct));
    rules
}

fn enable_translation(interface: &str) -> io::Result<()> {
    // IPv6 would bypass the rules. The kernel may lack it.
    let _ = sysctl(&format!("ipv6/conf/{interface}/disable_ipv6"), "1");
    // ARP requests must carry the link's own addresses, not the shared one.
    sysctl(&format!("ipv4/conf/{interface}/arp_announce"), "2")?;
    sysctl(&format!("ipv4/conf/{interface}/route_localnet"), "1")
}
