//! The agent's command-line flags, which use the Mesos names.

mod access;
pub mod bandwidth;
pub mod cluster_dns;
mod compat;
pub mod dns;
pub mod docker;
pub mod eviction;
mod executors;
pub mod fetcher;
mod flags;
mod gc;
pub mod images;
pub mod ingress;
pub mod isolation;
pub mod linux;
mod listing;
pub mod logs;
mod masters;
mod modules;
pub mod network;
pub mod options;
pub mod oversubscription;
mod secrets;
pub mod xfs;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

pub use ::images::registry_auth;
use agent_model::layout::RUN;
use clap::{ArgAction, Args, ValueEnum};
pub use docker_options::image_reference;
use protocol::tls::TlsFlags;
use protocol::v1::DomainInfo;
use protocol::{domain, duration_text, size_text as bytes};
use serde::Serialize;

use self::access::AccessFlags;
use self::docker::DockerFlags;
use self::executors::ExecutorFlags;
use self::fetcher::FetcherFlags;
pub use self::flags::Flags;
use self::gc::GcFlags;
use self::images::ImageFlags;
use self::isolation::{IsolationFlags, IsolatorKind};
use self::linux::LinuxFlags;
use self::listing::{choice, listed_as};
use self::logs::LogFlags;
pub use self::masters::Masters;
use self::modules::ModuleFlags;
use self::network::NetworkFlags;
pub use self::options::Options;
use self::oversubscription::OversubscriptionFlags;
use self::secrets::SecretFlags;

/// The flags of an agent.
///
/// Most can also be set by an environment variable: `MESOLITH_` and the name in upper case. [`accept_underscores`] adds
/// support for the Mesos spelling with underscores.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct Config {
    /// Masters to register with: comma-separated host:port or http:// URLs, or `file://PATH` of a file with that
    /// list. Any master redirects to the leader. A zk:// URL finds masters that run with --zk
    #[arg(long, env = "MESOLITH_MASTER", hide_env_values = true, value_parser = masters::parse)]
    pub master: Masters,

    /// IP address to listen on
    #[arg(long, env = "MESOLITH_IP", default_value = "0.0.0.0")]
    pub ip: IpAddr,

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

/// Rewrites flags written with underscores, as Mesos writes them (`--work_dir`), to dashes. Values,
/// and everything after a bare `--`, stay as they are.
pub fn accept_underscores(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut is_flags = true;
    let rewrite = |argument: OsString| {
        is_flags &= argument != "--";
        match argument.to_str() {
            Some(text) if is_flags && text.starts_with("--") => {
                let (name, value) = text.split_at(text.find('=').unwrap_or(text.len()));
                OsString::from(format!("{}{value}", name.replace('_', "-")))
            }
            _ => argument,
        }
    };
    arguments.into_iter().map(rewrite).collect()
}

impl Config {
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

    /// Lists these flags for `/flags`, with the effective runtime directory.
    pub(crate) fn list(&self) -> BTreeMap<String, String> {
        listing::list(&Self { runtime_dir: Some(self.runtime_dir()), ..self.clone() })
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Command {
        #[command(flatten)]
        config: Config,
    }

    pub(crate) fn parse(flags: &str) -> Result<Config, String> {
        let arguments = format!("agent {flags}");
        let arguments = accept_underscores(arguments.split(' ').map(OsString::from));
        let command = Command::try_parse_from(arguments).map_err(|error| error.to_string())?;
        Ok(command.config)
    }

    #[test]
    fn flags_are_read_with_underscores_or_dashes() {
        let config = parse(
            "--master a:1,b:2 --work_dir /w --gc-delay=2days --executor_registration_timeout 5secs",
        )
        .expect("valid flags");
        assert_eq!(config.master, Masters(vec!["a:1".to_owned(), "b:2".to_owned()]));
        assert_eq!(config.gc.gc_delay, Duration::from_secs(2 * 86_400));
        assert_eq!(config.executors.executor_registration_timeout, Duration::from_secs(5));
        assert!(config.flags().contains(&("work_dir", "/w".to_owned())));
    }

    #[test]
    fn every_flag_is_shown() {
        use clap::CommandFactory;
        let config = parse(
            "--master a:1 --work_dir /w --hostname h --advertise_ip 1.2.3.4 --advertise_port 5 \
             --launcher_exe /l --nvidia_gpu_devices 0 --external_log_file /e --log_dir /d \
             --oversubscribed_resources cpus:1 --load_threshold_5min 1 \
             --load_threshold_15min 1 --ssl_cert_file /c --ssl_key_file /k --ssl_ca_file /a --ssl_ca_dir /b \
             --ssl_enabled true --ssl_support_downgrade --ssl_require_client_cert --isolation cgroups/cpu --launcher posix \
             --default_container_shm_size 64MB --fetcher_cache_dir /f --domain_socket_location /x/y \
             --recover reconnect --executor_environment_variables {} --hadoop_home /h --docker_config {} --image_gc_config {} \
             --image_provisioner_backend bind \
             --max_stdout_size 1MB --max_stderr_size 1MB --secret_resolver /r --jwt_secret_key /j \
             --modules /m --modules_dir /m --container_logger l \
             --firewall_rules {} --credential /i --http_credentials /h --acls {} \
             --docker_user task --default_container_info {\"type\":\"MESOS\"} \
             --effective_capabilities {\"capabilities\":[]} --bounding_capabilities {\"capabilities\":[]} \
             --default_container_dns {} --network_bridge_subnet 10.0.0.0/24 --eth0_name e --container_ports_isolated_range [1-2] \
             --network_cni_config_dir /n --seccomp_config_dir /s --seccomp_profile_name p --allowed_devices {\"allowed_devices\":[]} \
             --domain {\"fault_domain\":{\"region\":{\"name\":\"eu\"},\"zone\":{\"name\":\"z\"}}}",
        );
        let config = config.expect("valid flags");
        let shown: Vec<&str> = config.flags().into_iter().map(|(name, _)| name).collect();
        let command = Command::command();
        let known = command.get_arguments().map(|flag| flag.get_id().as_str());
        // A deprecated alias.
        let mut known: Vec<&str> = known.filter(|name| *name != "ssl_require_cert").collect();
        known.sort_unstable();
        assert_eq!(shown, known);
        assert_eq!(
            (config.gc.shown()[0].0, config.isolation.xfs.shown()[0].0),
            ("disk_watch_interval", "xfs_kill_containers")
        );
    }

    #[test]
    fn values_are_listed_in_the_syntax_of_their_flag() {
        for (name, value) in [
            ("container_ports_isolated_range", "[1-2,5-6]"),
            ("containerizers", "docker,mesos"),
            ("docker_user", "image"),
            ("egress_rate_per_cpu", "auto"),
            ("fetcher_cache_size", "3GB"),
            ("gc_delay", "2days"),
            ("host_path_volume_force_creation", "/a:/b"),
            ("logrotate_stdout_options", "rotate 1"),
            ("nvidia_gpu_devices", "0,2"),
            ("resource_estimator", "my_module"),
        ] {
            let flag =
                if value.contains(' ') { String::new() } else { format!(" --{name}={value}") };
            let config = parse(&format!("--master a:1 --work_dir /w{flag}")).expect(name);
            assert!(
                config.flags().contains(&(name, value.to_owned())),
                "{name}: {:?}",
                config.flags()
            );
        }
        let config =
            parse(r#"--master a:1 --work_dir /w --executor_environment_variables {"A":"secret"}"#);
        let flags = config.expect("valid flags").flags();
        for (name, value) in [
            ("executor_environment_variables", "A"),
            ("runtime_dir", "/w/run"),
            ("egress_burst", "0B"),
        ] {
            assert!(flags.contains(&(name, value.to_owned())), "{name}: {flags:?}");
        }
    }

    #[test]
    fn values_and_commands_keep_their_underscores() {
        let rewritten = accept_underscores(["--a_b=c_d", "--", "--e_f"].map(OsString::from));
        assert_eq!(rewritten, ["--a-b=c_d", "--", "--e_f"].map(OsString::from));
    }

    #[test]
    fn executor_reregistration_timeout_defaults_to_its_maximum() {
        let config = parse("--master a:1 --work_dir /w").expect("valid flags");
        assert_eq!(config.executors.executor_reregistration_timeout, Duration::from_secs(15));
        parse("--master a:1 --work_dir /w --executor_reregistration_timeout 15001ms")
            .expect_err("above the maximum");
    }

    #[test]
    fn invalid_flags_are_rejected_with_a_reason() {
        for (flags, text) in [
            ("--master zk://a:1 --work_dir /w", "ZooKeeper"),
            ("--master a --work_dir /w", "'a' is not host:port"),
            ("--master a:1 --work_dir /w --gc_delay 5", "has no unit"),
            (
                "--master a:1 --work_dir /w --executor_reregistration_timeout 16secs",
                "at most 15secs",
            ),
            ("--master a:1 --work_dir /w --gc_disk_headroom 2", "between 0 and 1"),
            ("--master a:1 --work_dir /w --image_provisioner_backend aufs", "use overlay"),
            ("--work_dir /w", "--master"),
        ] {
            let error = parse(flags).expect_err(flags);
            assert!(error.contains(text), "{flags}: {error}");
        }
    }
}
