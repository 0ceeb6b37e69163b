//! Container network flags.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use protocol::duration_text;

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
        flags.extend(directory.map(|path| ("network_cni_config_dir", path)));
        flags
    }
}
