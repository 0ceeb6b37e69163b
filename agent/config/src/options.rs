//! The flags that were added after [`Config`](crate::Config) was released.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::cluster_dns::ClusterDnsFlags;
use crate::eviction::EvictionFlags;
use crate::ingress::IngressFlags;
use crate::listing::{self, choice, listed_as};

/// Further flags of an agent. [`Config`](crate::Config) cannot gain fields without breaking the programs that construct
/// it, so every new flag is declared here.
///
/// A field needs no other registration: the command line, environment, flag files, `--check` and `/flags` all derive from
/// it. Its `Default` must equal its default on the command line.
#[derive(Debug, Clone, Default, PartialEq, Args, Serialize)]
#[non_exhaustive]
pub struct Options {
    /// Stop offering resources while less than this is free on the disk of the work or runtime directory. `0B` pauses
    /// offers only when writes fail. Default: 16MB, or 5% of a smaller disk
    #[arg(long, env = "MESOLITH_MIN_FREE_DISK", value_name = "SIZE", help_heading = "Garbage collection",
          value_parser = protocol::size_text::parse_bytes)]
    #[serde(serialize_with = "listing::size")]
    pub min_free_disk: Option<u64>,

    /// Size of the log that each service or job keeps on this host for `mesolith logs`. `0B` keeps none. Default: 100MB,
    /// or 2.5% of a smaller disk
    #[arg(long, env = "MESOLITH_WORKLOAD_LOG_SIZE", value_name = "SIZE", help_heading = "Garbage collection",
          value_parser = protocol::size_text::parse_bytes)]
    #[serde(serialize_with = "listing::size")]
    pub workload_log_size: Option<u64>,

    /// Accept changed --attributes on restart, whatever the reconfiguration policy. Tasks keep running. Default: true,
    /// unless --reconfiguration-policy is set
    #[arg(long, env = "MESOLITH_ALLOW_ATTRIBUTE_CHANGES", value_name = "BOOL", help_heading = None::<&str>)]
    pub allow_attribute_changes: Option<bool>,

    /// Comma-separated URLs of Docker Hub mirrors, which are tried in order before Docker Hub
    #[arg(
        long,
        env = "MESOLITH_DOCKER_REGISTRY_MIRRORS",
        help_heading = "Images",
        value_name = "URLS",
        value_delimiter = ','
    )]
    pub docker_registry_mirrors: Vec<String>,

    /// Do not kill DOCKER containers that exceed their `disk/du` quota, as in Mesos
    #[arg(
        long,
        env = "MESOLITH_DOCKER_IGNORE_DISK_QUOTA",
        help_heading = "Docker containers and volumes"
    )]
    pub docker_ignore_disk_quota: bool,

    /// The sandboxes that a container without an image can access under `filesystem/linux`, within their file
    /// permissions. Mesos shows all. Default: own
    #[arg(
        long,
        env = "MESOLITH_VISIBLE_SANDBOXES",
        help_heading = "Isolation",
        value_name = "SCOPE"
    )]
    pub visible_sandboxes: Option<VisibleSandboxes>,

    /// Run consecutive short indexes of an array job in one container's cgroups. Default: true
    #[arg(long, env = "MESOLITH_TASK_SLOTS", value_name = "BOOL", help_heading = "Isolation")]
    pub task_slots: Option<bool>,

    /// Let root tasks mount the agent's directories as host paths, as log shippers do. They can then read all sandboxes,
    /// volumes and secrets
    #[arg(
        long,
        env = "MESOLITH_ALLOW_AGENT_HOST_PATHS",
        help_heading = "Docker containers and volumes"
    )]
    pub allow_agent_host_paths: bool,

    /// Stay off the cluster network, even if the masters have turned it on. Services and jobs on that network then run
    /// on other agents
    #[arg(long, env = "MESOLITH_NO_CLUSTER_NETWORK", help_heading = "Service discovery")]
    pub no_cluster_network: bool,
    /// Use the certificate that `mesolith init` or `join` has put in this directory, and renew it. Enables TLS, and
    /// admits only masters and administrators to the operator endpoints
    #[arg(
        long,
        env = "MESOLITH_NODE_DIR",
        value_name = "PATH",
        help_heading = "Authentication and authorization"
    )]
    #[serde(serialize_with = "listing::path")]
    pub node_dir: Option<PathBuf>,

    /// The protection of reservations.
    #[command(flatten)]
    pub eviction: EvictionFlags,

    /// The proxy of the ingress.
    #[command(flatten)]
    pub ingress: IngressFlags,

    /// Name resolution in containers.
    #[command(flatten)]
    pub cluster_dns: ClusterDnsFlags,
}

/// The values of `--visible-sandboxes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum VisibleSandboxes {
    /// Only its own.
    Own,
    /// Those of its framework.
    Framework,
    /// Those of all frameworks.
    All,
}

listed_as!(VisibleSandboxes => |scope| choice(scope));

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    #[test]
    fn defaults_equal_those_of_the_command_line() {
        let matches = Options::augment_args(Command::new("agent")).get_matches_from(["agent"]);
        assert_eq!(Options::from_arg_matches(&matches).expect("valid flags"), Options::default());
    }
}
