//! Container network flags.

use std::path::PathBuf;
use std::time::Duration;

use agent_model::allocation::{Ranges, ports};
use clap::Args;
use ipnet::Ipv4Net;
use protocol::duration_text;
use serde::{Serialize, Serializer};

use crate::bandwidth::BandwidthFlags;
use crate::dns::{self, ContainerDns};
use crate::listing;

/// The resource that `network/port_mapping` divides among containers. It is not offered to frameworks.
pub const EPHEMERAL_PORTS: &str = "ephemeral_ports";

/// Settings of the network isolators.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct NetworkFlags {
    /// Colon-separated directories to search for CNI plugins
    #[arg(
        long,
        env = "MESOLITH_NETWORK_CNI_PLUGINS_DIR",
        default_value = "/usr/lib/cni:/opt/cni/bin"
    )]
    pub network_cni_plugins_dir: String,

    /// Directory of CNI network configuration files. Tasks select a network by its `name`
    #[arg(long, env = "MESOLITH_NETWORK_CNI_CONFIG_DIR")]
    #[serde(serialize_with = "listing::path")]
    pub network_cni_config_dir: Option<PathBuf>,

    /// Subnet of the default `bridge` network, such as 172.30.0.0/16. Default: the first unused subnet from
    /// 172.17.0.0/16
    #[arg(long, value_name = "CIDR", value_parser = parse_subnet)]
    #[serde(serialize_with = "listing::optional_text")]
    pub network_bridge_subnet: Option<Ipv4Net>,

    /// Resolver settings for containers on named networks, such as
    /// `{"docker":[{"network_mode":"BRIDGE","dns":{"nameservers":["10.0.0.2"]}}]}`. Default: the host's
    #[arg(long, value_name = "JSON", value_parser = dns::parse)]
    #[serde(serialize_with = "as_json")]
    pub default_container_dns: Option<ContainerDns>,

    /// Host interface that determines the MTU and link speed. Default: the interface of the default route
    #[arg(long, value_name = "NAME")]
    pub eth0_name: Option<String>,

    /// Report traffic statistics for containers on CNI networks
    #[arg(
        long,
        env = "MESOLITH_NETWORK_CNI_METRICS",
        default_value_t = true,
        action = clap::ArgAction::Set
    )]
    pub network_cni_metrics: bool,

    /// Interval between checks of listening ports by `network/ports`
    #[arg(
        long,
        env = "MESOLITH_CONTAINER_PORTS_WATCH_INTERVAL",
        default_value = "30secs",
        value_parser = duration_text::parse
    )]
    pub container_ports_watch_interval: Duration,

    /// Kill containers that listen on ports not allocated to them
    #[arg(long, env = "MESOLITH_ENFORCE_CONTAINER_PORTS")]
    pub enforce_container_ports: bool,

    /// Make `network/ports` ignore ports outside the agent's `ports` resource
    #[arg(long, conflicts_with = "container_ports_isolated_range")]
    pub check_agent_port_range_only: bool,

    /// Ports that `network/ports` checks, such as `[0-35000]`. Default: all
    #[arg(long, value_name = "RANGES", value_parser = parse_ranges)]
    #[serde(serialize_with = "bracketed")]
    pub container_ports_isolated_range: Option<Ranges>,

    /// Number of ephemeral ports that `network/port_mapping` gives each container
    #[arg(long, value_name = "COUNT", default_value_t = 1024, value_parser = clap::value_parser!(u16).range(16..))]
    pub ephemeral_ports_per_container: u16,

    /// Rate limits
    #[command(flatten)]
    pub bandwidth: BandwidthFlags,

    /// Optional statistics
    #[command(flatten)]
    pub statistics: NetworkStatisticsFlags,
}

/// Optional statistics of containers that have a network namespace.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct NetworkStatisticsFlags {
    /// Report the IP, ICMP, TCP and UDP counters of each network namespace
    #[arg(long)]
    pub network_enable_snmp_statistics: bool,

    /// Report the number of TCP connections of each network namespace
    #[arg(long)]
    pub network_enable_socket_statistics_summary: bool,
}

#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn as_json<S: Serializer>(dns: &Option<ContainerDns>, to: S) -> Result<S::Ok, S::Error> {
    dns.as_ref().map(|dns| serde_json::to_string(dns).unwrap_or_default()).serialize(to)
}

#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn bracketed<S: Serializer>(ranges: &Option<Ranges>, to: S) -> Result<S::Ok, S::Error> {
    let Some(ranges) = ranges else { return to.serialize_none() };
    let ranges: Vec<_> = ranges.iter().map(|(first, last)| format!("{first}-{last}")).collect();
    to.collect_str(&format_args!("[{}]", ranges.join(",")))
}

fn parse_ranges(text: &str) -> Result<Ranges, &'static str> {
    let ranges = protocol::resource::parse(&format!("ports:{text}"), "*").map(|it| ports(&it));
    ranges.ok().filter(|it| !it.is_empty()).ok_or("expected port ranges, such as [0-35000]")
}

fn parse_subnet(text: &str) -> Result<Ipv4Net, &'static str> {
    let subnet = text.parse::<Ipv4Net>().ok().filter(|it| (8..=30).contains(&it.prefix_len()));
    subnet.ok_or("expected an IPv4 subnet between /8 and /30, such as 172.30.0.0/16")
}
