//! Flags that make the masters' DNS names resolve in containers.

use std::net::Ipv4Addr;

use clap::Args;
use dns::Domain;
use serde::Serialize;

use crate::listing::{self, listed_as};

/// A link-local address, which no router forwards.
const DEFAULT_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 53, 53);
const DEFAULT_DOMAIN: &str = "mesos";

/// Whether and how containers resolve the names of tasks.
#[derive(Debug, Clone, Default, PartialEq, Args, Serialize)]
pub struct ClusterDnsFlags {
    /// Make the names of tasks resolve in containers. Give the masters' --dns-port, or list the DNS servers. Requires root,
    /// and enables the isolator `filesystem/linux`
    #[arg(long, env = "MESOLITH_CLUSTER_DNS", value_name = "PORT|HOST:PORT,...", help_heading = "Service discovery",
          value_parser = parse_servers)]
    pub cluster_dns: Option<ClusterDnsServers>,
    /// The masters' --dns-domain. Default: mesos
    #[arg(
        long,
        env = "MESOLITH_CLUSTER_DNS_DOMAIN",
        value_name = "DOMAIN",
        help_heading = "Service discovery",
        requires = "cluster_dns"
    )]
    #[serde(serialize_with = "listing::optional_text")]
    pub cluster_dns_domain: Option<Domain>,
    /// Unused address for the containers' resolver, which is added to the loopback interface. Default: 169.254.53.53
    #[arg(long, env = "MESOLITH_CLUSTER_DNS_ADDRESS", value_name = "IP", help_heading = "Service discovery",
          requires = "cluster_dns", value_parser = parse_address)]
    pub cluster_dns_address: Option<Ipv4Addr>,
}

/// The value of `--cluster-dns`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterDnsServers {
    /// Every master, on this port.
    Masters(u16),
    /// These hosts and ports.
    Listed(Vec<(String, u16)>),
}

impl ClusterDnsFlags {
    /// Returns the domain whose names the masters resolve.
    #[expect(clippy::missing_panics_doc, reason = "the default is valid")]
    pub fn domain(&self) -> Domain {
        self.cluster_dns_domain
            .clone()
            .unwrap_or_else(|| DEFAULT_DOMAIN.parse().expect("a valid domain"))
    }

    /// Returns the address of the containers' resolver.
    pub fn address(&self) -> Ipv4Addr {
        self.cluster_dns_address.unwrap_or(DEFAULT_ADDRESS)
    }
}

impl ClusterDnsServers {
    /// Returns the hosts and ports to query, given the `host:port` addresses of the known masters.
    pub fn endpoints(&self, masters: &[String]) -> Vec<(String, u16)> {
        match self {
            Self::Masters(port) => {
                let hosts = masters.iter().filter_map(|master| protocol::address::split(master));
                hosts.map(|(host, _)| (host.to_owned(), *port)).collect()
            }
            Self::Listed(servers) => servers.clone(),
        }
    }

    fn format(&self) -> String {
        match self {
            Self::Masters(port) => port.to_string(),
            Self::Listed(servers) => {
                let servers =
                    servers.iter().map(|(host, port)| protocol::address::join(host, *port));
                servers.collect::<Vec<_>>().join(",")
            }
        }
    }
}

listed_as!(ClusterDnsServers => |servers| servers.format());

fn parse_servers(text: &str) -> Result<ClusterDnsServers, String> {
    if let Ok(port @ 1..) = text.parse::<u16>() {
        return Ok(ClusterDnsServers::Masters(port));
    }
    let server = |text: &str| {
        let (host, port) = protocol::address::split(text.trim()).filter(|(_, port)| *port != 0)?;
        Some((host.to_owned(), port))
    };
    let servers = text.split(',').map(server).collect::<Option<_>>();
    servers
        .map(ClusterDnsServers::Listed)
        .ok_or_else(|| "expected a port, or a list of host:port".to_owned())
}

fn parse_address(text: &str) -> Result<Ipv4Addr, String> {
    let is_usable = |it: &Ipv4Addr| {
        !(it.is_loopback() || it.is_unspecified() || it.is_multicast() || it.is_broadcast())
    };
    let address = text.parse().ok().filter(is_usable);
    address.ok_or_else(|| "expected a unicast IPv4 address outside 127.0.0.0/8".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_applies_to_every_master_and_a_list_replaces_them() {
        let masters = ["m1:5050".to_owned(), "[::2]:5050".to_owned()];
        for (text, expected) in
            [("53", [("m1", 53), ("::2", 53)]), ("a:1,[::1]:2", [("a", 1), ("::1", 2)])]
        {
            let servers = parse_servers(text).expect("valid");
            assert_eq!(
                servers.endpoints(&masters),
                expected.map(|(host, port)| (host.to_owned(), port))
            );
            assert_eq!(servers.format(), text);
        }
    }

    #[test]
    fn invalid_values_are_rejected() {
        for text in ["", "0", "70000", "host", "a:1,", "a:0"] {
            assert!(parse_servers(text).is_err(), "{text}");
        }
        for text in ["127.0.0.1", "0.0.0.0", "224.0.0.1", "::1"] {
            assert!(parse_address(text).is_err(), "{text}");
        }
    }
}
