//! All flags of an agent, as one value.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use agent_model::layout::RUN;
use clap::{ArgAction, Args, ValueEnum};
use protocol::redact::redacted;
use protocol::tls::TlsFlags;
use protocol::v1::DomainInfo;
use protocol::{domain, duration_text};
use protocol_server::exposure::{Authentication, Exposed, Exposure};
use serde::Serialize;

use crate::access::AccessFlags;
use crate::cluster_dns::ClusterDnsFlags;
use crate::docker::DockerFlags;
use crate::eviction::EvictionFlags;
use crate::executors::ExecutorFlags;
use crate::fetcher::FetcherFlags;
use crate::gc::GcFlags;
use crate::images::ImageFlags;
use crate::ingress::IngressFlags;
use crate::isolation::{IsolationFlags, IsolatorKind};
use crate::linux::LinuxFlags;
use crate::listing::{self, choice, listed_as};
use crate::logs::LogFlags;
use crate::masters::{self, Masters};
use crate::modules::ModuleFlags;
use crate::network::NetworkFlags;
use crate::oversubscription::OversubscriptionFlags;
use crate::secrets::SecretFlags;

/// The flags of an agent.
///
/// Most can also be set by an environment variable: `MESOLITH_` and the name in upper case. A field needs no other
/// registration: the command line, environment, flag files, `--check` and `/flags` all derive from it.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent flag")]
pub struct Flags {
    /// Masters to register with: comma-separated host:port or http:// URLs, or `file://PATH` of a file with that
    /// list. Any master redirects to the leader. A zk:// URL finds masters that run with --zk
    #[arg(long, env = "MESOLITH_MASTER", hide_env_values = true, value_parser = masters::parse)]
    pub master: Masters,

    /// IP address to listen on. Default: 0.0.0.0 with authentication or --allow-unauthenticated, else 127.0.0.1
    #[arg(long, env = "MESOLITH_IP")]
    pub ip: Option<IpAddr>,

    /// Port to listen on; 0 selects a free port
    #[arg(long, env = "MESOLITH_PORT", default_value_t = 5051)]
    pub port: u16,

    /// Hostname to advertise. Default: the host's name, or the IP address if it is a loopback address
    #[arg(long, env = "MESOLITH_HOSTNAME")]
    pub hostname: Option<String>,

    /// Advertise the host's name if --hostname is not set. If false, advertise the IP address
    #[arg(long, env = "MESOLITH_HOSTNAME_LOOKUP", default_value_t = true, action = ArgAction::Set)]
    pub hostname_lookup: bool,

    /// IP address to advertise instead of --ip
    #[arg(long, env = "MESOLITH_ADVERTISE_IP")]
    pub advertise_ip: Option<IpAddr>,

    /// Port to advertise instead of --port
    #[arg(long, env = "MESOLITH_ADVERTISE_PORT")]
    pub advertise_port: Option<u16>,

    /// Directory for the checkpoint, sandboxes and volumes. Restart with the same directory to keep the agent ID and
    /// running tasks
    #[arg(long, env = "MESOLITH_WORK_DIR")]
    #[serde(serialize_with = "listing::path")]
    pub work_dir: PathBuf,

    /// Directory for the runtime state of containers. Default: `run` in the work directory
    #[arg(long, env = "MESOLITH_RUNTIME_DIR")]
    #[serde(serialize_with = "listing::path")]
    pub runtime_dir: Option<PathBuf>,

    /// Resources to offer, as `cpus:8;mem:16384;ports:[31000-32000]` or JSON. Omitted resources are detected
    #[arg(long, env = "MESOLITH_RESOURCES", default_value = "")]
    pub resources: String,

    /// Agent attributes, such as `rack:abc;level:10`
    #[arg(long, env = "MESOLITH_ATTRIBUTES", default_value = "")]
    pub attributes: String,

    /// Fault domain: `{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"eu-1"}}}`. Requires a domain on the
    /// masters too
    #[arg(long, env = "MESOLITH_DOMAIN", value_name = "JSON", value_parser = domain::parse)]
    #[serde(serialize_with = "listing::message")]
    pub domain: Option<DomainInfo>,

    /// Role for entries of --resources that specify none
    #[arg(long, env = "MESOLITH_DEFAULT_ROLE", default_value = "*")]
    pub default_role: String,

    /// Run tasks as their requested user instead of the agent's. Requires root
    #[arg(
        long,
        env = "MESOLITH_SWITCH_USER",
        default_value_t = true,
        action = ArgAction::Set
    )]
    pub switch_user: bool,

    /// Accepted for Mesos compatibility: the agent always reconnects to running containers. Send SIGUSR1 to kill them
    /// and unregister
    #[arg(long, env = "MESOLITH_RECOVER", default_value = "reconnect", value_parser = ["reconnect"])]
    pub recover: String,

    /// Exit if the checkpoint is unreadable. If false, kill all containers and start as a new agent
    #[arg(long, env = "MESOLITH_STRICT", default_value_t = true, default_missing_value = "true",
          num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
    pub strict: bool,

    /// Changes to resources, attributes, domain and port that are allowed on restart; a reboot allows all. The masters
    /// readmit the agent once its resources cover all used and reserved resources. Unless this is set, resources may also grow
    #[arg(long, env = "MESOLITH_RECONFIGURATION_POLICY", default_value = "equal")]
    pub reconfiguration_policy: ReconfigurationPolicy,

    /// Maximum backoff between registration retries
    #[arg(
        long,
        env = "MESOLITH_REGISTRATION_BACKOFF_FACTOR",
        default_value = "1secs",
        value_parser = duration_text::parse
    )]
    pub registration_backoff_factor: Duration,

    /// Executors
    #[command(flatten, next_help_heading = "Executors")]
    pub executors: ExecutorFlags,
    /// Fetcher
    #[command(flatten, next_help_heading = "Fetcher")]
    pub fetcher: FetcherFlags,
    /// Garbage collection
    #[command(flatten, next_help_heading = "Garbage collection")]
    pub gc: GcFlags,
    /// Images
    #[command(flatten, next_help_heading = "Images")]
    pub images: ImageFlags,
    /// Isolation
    #[command(flatten, next_help_heading = "Isolation")]
    pub isolation: IsolationFlags,
    /// Docker containers and volumes
    #[command(flatten, next_help_heading = "Docker containers and volumes")]
    pub docker: DockerFlags,
    /// Linux isolators
    #[command(flatten, next_help_heading = "Linux isolators")]
    pub linux: LinuxFlags,
    /// Logging
    #[command(flatten, next_help_heading = "Logging")]
    pub logs: LogFlags,
    /// Container networking
    #[command(flatten, next_help_heading = "Container networking")]
    pub network: NetworkFlags,
    /// Authentication and authorization
    #[command(flatten, next_help_heading = "Authentication and authorization")]
    pub access: AccessFlags,

    /// Secrets and executor authentication
    #[command(flatten, next_help_heading = "Secrets and executor authentication")]
    pub secrets: SecretFlags,
    /// Modules
    #[command(flatten, next_help_heading = "Modules")]
    pub modules: ModuleFlags,
    /// Oversubscription
    #[command(flatten, next_help_heading = "Oversubscription")]
    pub oversubscription: OversubscriptionFlags,
    /// TLS
    #[command(flatten, next_help_heading = "TLS")]
    #[serde(serialize_with = "listing::tls")]
    pub tls: TlsFlags,

    /// Executable to run as the container shim. Default: the agent's executable
    #[arg(long, env = "MESOLITH_LAUNCHER_EXE", hide = true)]
    #[serde(serialize_with = "listing::path")]
    pub launcher_exe: Option<PathBuf>,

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

    /// Let consecutive short tasks of an array job, or of a namespace's framework, reuse a container's setup. Default: true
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

/// The configuration changes that an agent accepts when it restarts with an existing checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ReconfigurationPolicy {
    /// Allow no changes.
    Equal,
    /// Allow adding resources and attributes.
    Additive,
    /// Allow all changes.
    Any,
}

listed_as!(ReconfigurationPolicy => |policy| choice(policy));
listed_as!(Masters => |masters| masters.redacted());

/// The values of `--visible-sandboxes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum VisibleSandboxes {
    /// Only its own.
    Own,
    /// Those of its framework.
    Framework,
    /// Those of all frameworks.
    All,
}

listed_as!(VisibleSandboxes => |scope| choice(scope));

impl Flags {
    /// Returns the clients that this agent serves.
    pub fn exposure(&self) -> Exposure {
        self.access.exposure.of_daemon(Authentication {
            is_managed: self.node_dir.is_some(),
            tls: &self.tls,
            operators: &self.access.operators,
            others: &[("--authenticate-http-executors", self.secrets.authenticate_http_executors)],
        })
    }

    /// Returns the address to listen on.
    pub fn ip(&self) -> IpAddr {
        self.exposure().listen_ip(self.ip)
    }

    /// Rejects flags that need other hosts, unless the agent may serve them.
    pub fn check_exposure(&self) -> Result<(), Exposed> {
        let mut hosts: Vec<_> =
            self.master.peers().into_iter().map(|it| ("--master", it)).collect();
        hosts.extend(self.advertise_ip.map(|it| ("--advertise-ip", it.to_string())));
        self.exposure().check(self.ip, &hosts)
    }

    /// Returns the parent of the containers' runtime directories.
    pub fn runtime_dir(&self) -> PathBuf {
        self.runtime_dir.clone().unwrap_or_else(|| self.work_dir.join(RUN))
    }

    /// Returns the isolators that other flags require.
    pub fn implied_isolators(&self) -> Vec<IsolatorKind> {
        let mut implied = Vec::new();
        if self.has_networks() {
            // These act only on containers that need them.
            implied.extend([IsolatorKind::FileSystem, IsolatorKind::Network]);
        }
        if self.isolation.has_all_cgroups() && self.linux.allowed_devices.is_some() {
            implied.push(IsolatorKind::Devices);
        }
        implied
    }

    fn has_networks(&self) -> bool {
        self.isolation.has_docker() || self.network.network_cni_config_dir.is_some()
    }

    /// Returns whether the flags enable mount namespaces, and thus images.
    pub fn has_mounts(&self) -> bool {
        self.isolation.is_named(IsolatorKind::FileSystem) || self.has_networks()
    }

    /// Lists the flags for `/flags`, in the format of Mesos: names with underscores, values as text, passwords masked.
    pub fn list(&self) -> BTreeMap<String, String> {
        let effective =
            Self { ip: Some(self.ip()), runtime_dir: Some(self.runtime_dir()), ..self.clone() };
        listing::list(&effective).into_iter().map(|(name, value)| (name, redacted(value))).collect()
    }
}
