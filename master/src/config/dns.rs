//! Flags of the DNS server.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use dns::Domain;
use ipnet::IpNet;
use protocol::duration_text;

const TTL_MAX: Duration = Duration::from_hours(24);

/// Whether and how this master answers DNS queries.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
pub struct DnsFlags {
    /// Answer DNS queries for running tasks, such as web.marathon.mesos, on this UDP and TCP port of --ip
    #[arg(long, help_heading = "DNS", env = "MESOLITH_DNS_PORT", value_name = "PORT",
          value_parser = clap::value_parser!(u16).range(1..))]
    pub dns_port: Option<u16>,
    /// Domain of the names
    #[arg(
        long,
        help_heading = "DNS",
        env = "MESOLITH_DNS_DOMAIN",
        value_name = "DOMAIN",
        default_value = "mesos"
    )]
    #[serde(serialize_with = "protocol_server::listing::text")]
    pub dns_domain: Domain,
    /// How long clients may cache an answer, including the answer that a name does not exist
    #[arg(long, help_heading = "DNS", env = "MESOLITH_DNS_TTL", value_name = "DURATION", default_value = "3secs",
          value_parser = parse_ttl)]
    pub dns_ttl: Duration,
    /// On a cluster that `init` created, answer clients in these networks, such as 10.0.0.0/8, besides the nodes
    #[arg(long, help_heading = "DNS", env = "MESOLITH_DNS_CLIENT_NETWORKS", value_name = "CIDR,...",
          value_delimiter = ',', value_parser = parse_network, requires = "dns_port")]
    #[serde(serialize_with = "networks")]
    pub dns_client_networks: Vec<IpNet>,
    /// Forward queries for other domains to --dns-resolvers if the client is in one of these networks, such as
    /// 10.0.0.0/8. Other clients are refused
    #[arg(long, help_heading = "DNS", env = "MESOLITH_DNS_FORWARD_NETWORKS", value_name = "CIDR,...",
          value_delimiter = ',', value_parser = parse_network, requires = "dns_port", requires = "dns_resolvers")]
    #[serde(serialize_with = "networks")]
    pub dns_forward_networks: Vec<IpNet>,
    /// Name servers that receive the forwarded queries, in order of preference
    #[arg(long, help_heading = "DNS", env = "MESOLITH_DNS_RESOLVERS", value_name = "IP[:PORT],...",
          value_delimiter = ',', value_parser = dns::parse_server, requires = "dns_forward_networks")]
    pub dns_resolvers: Vec<SocketAddr>,
    /// Where the addresses of a task's name come from, as `IPSources` in Mesos-DNS. The first source that has any is
    /// used, and the agent's address if none has
    #[arg(
        long,
        help_heading = "DNS",
        env = "MESOLITH_DNS_IP_SOURCES",
        value_name = "SOURCE,...",
        value_delimiter = ',',
        value_enum,
        default_value = "netinfo,mesos,host"
    )]
    pub(crate) dns_ip_sources: Vec<IpSource>,
}

/// A source of a task's addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum IpSource {
    /// The container's networks
    Netinfo,
    /// The agent's address
    Host,
    /// The address of a DOCKER container
    Docker,
    /// The status label that older network modules of Mesos set
    Mesos,
}

impl DnsFlags {
    /// Returns whether queries of `client` for other domains are forwarded.
    pub(crate) fn forwards_for(&self, client: IpAddr) -> bool {
        self.dns_forward_networks.iter().any(|network| network.contains(&client))
    }

    /// Returns whether a flag names the network of `client`.
    pub(crate) fn names_client(&self, client: IpAddr) -> bool {
        self.forwards_for(client)
            || self.dns_client_networks.iter().any(|network| network.contains(&client))
    }

    pub(super) fn problems(&self, config: &super::Flags) -> Vec<String> {
        let mut problems = Vec::new();
        if self.dns_port == Some(config.port) {
            problems.push("--dns-port must differ from --port".to_owned());
        }
        let is_own = |server: &SocketAddr| {
            let is_local = config.ip().is_unspecified() && server.ip().is_loopback();
            Some(server.port()) == self.dns_port && (server.ip() == config.ip() || is_local)
        };
        if self.dns_resolvers.iter().any(is_own) {
            problems.push("--dns-resolvers must not name this master".to_owned());
        }
        problems
    }
}

fn parse_ttl(text: &str) -> Result<Duration, String> {
    let ttl = duration_text::parse(text).map_err(|error| error.to_string())?;
    let is_valid = ttl.subsec_nanos() == 0 && ttl <= TTL_MAX;
    is_valid.then_some(ttl).ok_or_else(|| "expected whole seconds, and at most 1days".to_owned())
}

fn parse_network(text: &str) -> Result<IpNet, String> {
    text.trim().parse().map_err(|_| "expected a network such as 10.0.0.0/8".to_owned())
}

fn networks<S: serde::Serializer>(networks: &[IpNet], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(networks.iter().map(ToString::to_string))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::DnsFlags;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        flags: DnsFlags,
    }

    fn parse(line: &str) -> Result<DnsFlags, clap::Error> {
        Cli::try_parse_from(["master"].into_iter().chain(line.split(' '))).map(|cli| cli.flags)
    }

    #[test]
    fn only_the_named_networks_get_forwarding() {
        let line =
            "--dns-port=53 --dns-forward-networks=10.0.0.0/8,fd00::/8 --dns-resolvers=192.0.2.1";
        let (named, default) =
            (parse(line).expect("flags"), parse("--dns-port=53").expect("flags"));
        for (client, expected) in [("10.1.2.3", true), ("fd00::1", true), ("127.0.0.1", false)] {
            let client = client.parse().expect("an address");
            assert_eq!(named.forwards_for(client), expected, "{client}");
            assert!(!default.forwards_for(client), "{client}");
        }
    }

    #[test]
    fn invalid_flags_are_rejected() {
        for line in [
            "--dns-port=0",
            "--dns-ttl=500ms",
            "--dns-ttl=2days",
            "--dns-domain=a..b",
            "--dns-ip-sources=host,moon",
            "--dns-port=53 --dns-resolvers=192.0.2.1",
            "--dns-port=53 --dns-forward-networks=10.0.0.0/8",
            "--dns-port=53 --dns-forward-networks=10.0.0.1 --dns-resolvers=192.0.2.1",
            "--dns-forward-networks=10.0.0.0/8 --dns-resolvers=192.0.2.1",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn conflicts_with_the_masters_own_address_are_reported() {
        let config = crate::config::tests::parse(&["--ip=127.0.0.1"]).expect("flags");
        let count = |line: &str| parse(line).expect("flags").problems(&config).len();
        let forwarding = "--dns-port=53 --dns-forward-networks=10.0.0.0/8 --dns-resolvers";
        assert_eq!(count("--dns-port=5050"), 1);
        assert_eq!(count(&format!("{forwarding}=127.0.0.1")), 1);
        assert_eq!(count(&format!("{forwarding}=127.0.0.1:54")), 0);
    }
}
