//! Container network flags.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ipnet::Ipv4Net;
use protocol::duration_text;

use crate::dns::{self, ContainerDns};

/// Where the networks are that containers can join (`network/cni`).
#[derive(Debug, Clone, PartialEq, Args)]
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
    pub network_cni_config_dir: Option<PathBuf>,

    /// Subnet of the default `bridge` network, such as 172.30.0.0/16. Default: the first unused subnet from
    /// 172.17.0.0/16
    #[arg(long, value_name = "CIDR", value_parser = parse_subnet)]
    pub network_bridge_subnet: Option<Ipv4Net>,

    /// Resolver settings for containers on named networks, such as
    /// `{"docker":[{"network_mode":"BRIDGE","dns":{"nameservers":["10.0.0.2"]}}]}`. Default: the host's
    #[arg(long, value_name = "JSON", value_parser = dns::parse)]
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
}

impl NetworkFlags {
    /// The flags as Mesos's `/flags` shows them.
    pub fn shown(&self) -> Vec<(&'static str, String)> {
        let mut flags = vec![
            (
                "container_ports_watch_interval",
                duration_text::format(self.container_ports_watch_interval),
            ),
            ("enforce_container_ports", self.enforce_container_ports.to_string()),
            ("network_cni_metrics", self.network_cni_metrics.to_string()),
            ("network_cni_plugins_dir", self.network_cni_plugins_dir.clone()),
        ];
        let directory = self.network_cni_config_dir.as_ref().map(|path| path.display().to_string());
        let dns = self.default_container_dns.as_ref().and_then(|it| serde_json::to_string(it).ok());
        let optional = [
            ("default_container_dns", dns),
            ("eth0_name", self.eth0_name.clone()),
            ("network_bridge_subnet", self.network_bridge_subnet.map(|it| it.to_string())),
            ("network_cni_config_dir", directory),
        ];
        flags.extend(optional.into_iter().filter_map(|(name, value)| Some((name, value?))));
        flags
    }
}

fn parse_subnet(text: &str) -> Result<Ipv4Net, &'static str> {
    let subnet = text.parse::<Ipv4Net>().ok().filter(|it| (8..=30).contains(&it.prefix_len()));
    subnet.ok_or("expected an IPv4 subnet between /8 and /30, such as 172.30.0.0/16")
}
