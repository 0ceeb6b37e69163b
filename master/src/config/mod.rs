//! The master's flags, with Mesos's names where they exist.
//!
//! [`Config`] is released and cannot gain fields. New flags belong in [`Options`], and [`Flags`] holds both.

pub(crate) mod clock;

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use protocol::duration_text;
use protocol::tls::TlsFlags;
use protocol_server::listing;
use statemachine::Settings;
use statemachine::cluster::FeatureLevel;

mod access;
mod address;
mod allocation;
mod allowlists;
mod dns;
mod flags;
mod history;
mod migration;
mod minimums;
mod modules;
mod options;
mod quorum;
mod rates;
mod removal;
mod retention;
mod services;
mod weights;
mod work_dir;
mod zookeeper;

pub use self::dns::DnsFlags;
pub(crate) use self::dns::IpSource;
pub use self::modules::{AllocatorModuleFlags, ModuleFlags};
pub use access::AccessFlags;
pub use allocation::AllocationFlags;
pub use allowlists::{AllowlistFlags, Whitelist};
pub use flags::Flags;
pub use history::HistoryFlags;
pub use migration::MigrationFlags;
pub use minimums::{OfferMinimums, OfferMinimumsError, quantities};
pub use options::Options;
pub use quorum::QuorumError;
pub(crate) use rates::Rate;
pub use rates::{RateLimits, RateLimitsError};
pub use removal::{RemovalRate, RemovalRateError, RemovalShare, RemovalShareError};
pub use retention::JournalFlags;
pub use services::ServiceFlags;
pub use weights::{Weights, WeightsError};
pub use work_dir::existing_journal;
pub use zookeeper::ZooKeeperFlags;

/// Master configuration. Every flag can also be set in the environment, as `MESOLITH_<FLAG>`.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct Config {
    /// IP address to listen on; use :: for IPv6
    #[arg(long, help_heading = "Network", env = "MESOLITH_IP", default_value_t = IpAddr::V4(Ipv4Addr::UNSPECIFIED))]
    pub ip: IpAddr,
    /// Port for the HTTP API, agents and other masters
    #[arg(long, help_heading = "Network", env = "MESOLITH_PORT", default_value_t = 5050)]
    pub port: u16,
    /// Host name advertised to clients and used in redirects. Default: the advertised IP address
    #[arg(long, help_heading = "Network", env = "MESOLITH_HOSTNAME")]
    pub hostname: Option<String>,
    /// Advertise the system's host name if --hostname is not set
    #[arg(long, help_heading = "Network", env = "MESOLITH_HOSTNAME_LOOKUP")]
    #[serde(skip)]
    pub hostname_lookup: bool,
    /// IP address advertised to clients and peers. Default: --ip, or a detected address of this
    /// host if --ip is a wildcard
    #[arg(long, help_heading = "Network", alias = "advertise_ip", env = "MESOLITH_ADVERTISE_IP")]
    pub advertise_ip: Option<IpAddr>,
    /// Port advertised to clients and peers. Default: --port
    #[arg(
        long,
        help_heading = "Network",
        alias = "advertise_port",
        env = "MESOLITH_ADVERTISE_PORT"
    )]
    pub advertise_port: Option<u16>,
    /// Directory for this master's journal. If it is shared with Mesos, an agent or logs, the journal is in `journal`
    #[arg(long, alias = "work_dir", env = "MESOLITH_WORK_DIR")]
    #[serde(serialize_with = "listing::path")]
    pub work_dir: PathBuf,
    /// Also write the log to mesolith-master.log in this directory, and serve it as /master/log
    #[arg(
        long,
        help_heading = "Logging and monitoring",
        alias = "log_dir",
        env = "MESOLITH_LOG_DIR"
    )]
    #[serde(serialize_with = "listing::path")]
    pub log_dir: Option<PathBuf>,
    /// Externally written log file to serve as /master/log
    #[arg(
        long,
        help_heading = "Logging and monitoring",
        alias = "external_log_file",
        env = "MESOLITH_EXTERNAL_LOG_FILE"
    )]
    #[serde(serialize_with = "listing::path")]
    pub external_log_file: Option<PathBuf>,
    /// Initial quorum members, including this master, as comma-separated host:port. Default: a
    /// single-master quorum
    #[arg(long, help_heading = "Quorum", env = "MESOLITH_MASTERS", value_delimiter = ',')]
    pub masters: Vec<String>,
    /// Wait to be added to an existing quorum with `mesolith quorum add`, instead of forming one
    #[arg(long, help_heading = "Quorum", env = "MESOLITH_JOIN")]
    pub join: bool,
    /// Keep the cluster at or below this feature level, so that an upgrade can be rolled back. Default: the latest level
    #[arg(long, alias = "max_feature_level", env = "MESOLITH_MAX_FEATURE_LEVEL", value_name = "LEVEL",
          value_parser = parse_feature_level, help_heading = "Quorum")]
    #[serde(skip)]
    pub max_feature_level: Option<FeatureLevel>,
    /// Display name of the cluster
    #[arg(long, env = "MESOLITH_CLUSTER")]
    pub cluster: Option<String>,
    /// Interval between pings to an agent
    #[arg(long, help_heading = "Agents", alias = "agent_ping_timeout", env = "MESOLITH_AGENT_PING_TIMEOUT",
          default_value = "15secs", value_parser = duration_text::parse)]
    pub agent_ping_timeout: Duration,
    /// Number of ping intervals after which a silent or disconnected agent is marked unreachable
    #[arg(long, help_heading = "Agents", alias = "max_agent_ping_timeouts", env = "MESOLITH_MAX_AGENT_PING_TIMEOUTS",
          default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub max_agent_ping_timeouts: u32,
    /// Time that an agent has to reregister after a leader change before it is marked unreachable
    #[arg(long, help_heading = "Agents", alias = "agent_reregister_timeout", env = "MESOLITH_AGENT_REREGISTER_TIMEOUT",
          default_value = "10mins", value_parser = duration_text::parse)]
    pub agent_reregister_timeout: Duration,
    /// Interval between full allocation cycles
    #[arg(long, help_heading = "Allocation", alias = "allocation_interval", env = "MESOLITH_ALLOCATION_INTERVAL",
          default_value = "1secs", value_parser = parse_interval)]
    pub allocation_interval: Duration,
    /// Rescind unused offers after this duration, such as 5mins. Default: never
    #[arg(long, help_heading = "Allocation", alias = "offer_timeout", env = "MESOLITH_OFFER_TIMEOUT",
          value_parser = duration_text::parse)]
    pub offer_timeout: Option<Duration>,
    /// Allocator flags.
    #[command(flatten)]
    pub allocation: AllocationFlags,
    /// Allowed roles and agents.
    #[command(flatten)]
    pub allowlists: AllowlistFlags,
    /// Reject agents that have no --domain
    #[arg(long, help_heading = "Agents", alias = "require_agent_domain", env = "MESOLITH_REQUIRE_AGENT_DOMAIN",
          default_value_t = false, action = clap::ArgAction::Set)]
    pub require_agent_domain: bool,
    /// Role weights, as comma-separated role=weight
    #[arg(long, help_heading = "Allocation", env = "MESOLITH_WEIGHTS")]
    #[serde(serialize_with = "listing::optional_text")]
    pub weights: Option<Weights>,
    /// Allow frameworks whose user is root. Does not restrict the user in a task's command
    #[arg(long, help_heading = "Authentication and authorization", alias = "root_submissions", env = "MESOLITH_ROOT_SUBMISSIONS",
          default_value_t = true, action = clap::ArgAction::Set)]
    pub root_submissions: bool,
    /// How long unreachable and gone agents are retained
    #[arg(long, help_heading = "Agents", alias = "registry_max_agent_age", env = "MESOLITH_REGISTRY_MAX_AGENT_AGE",
          default_value = "2weeks", value_parser = duration_text::parse)]
    pub registry_max_agent_age: Duration,
    /// Maximum number of unreachable agents, and of gone agents, to retain
    #[arg(
        long,
        help_heading = "Agents",
        alias = "registry_max_agent_count",
        env = "MESOLITH_REGISTRY_MAX_AGENT_COUNT",
        default_value_t = 102_400
    )]
    pub registry_max_agent_count: u32,
    /// Maximum rate at which agents are marked unreachable, such as 1/10mins. Default: unlimited
    #[arg(
        long,
        help_heading = "Agents",
        alias = "agent_removal_rate_limit",
        env = "MESOLITH_AGENT_REMOVAL_RATE_LIMIT",
        value_name = "COUNT/TIME"
    )]
    #[serde(serialize_with = "listing::optional_text")]
    pub agent_removal_rate_limit: Option<RemovalRate>,
    /// Maximum percentage of agents to mark unreachable after a failover. If more fail to
    /// reregister, none is marked
    #[arg(
        long,
        help_heading = "Agents",
        alias = "recovery_agent_removal_limit",
        env = "MESOLITH_RECOVERY_AGENT_REMOVAL_LIMIT",
        value_name = "PERCENT",
        default_value = "100%"
    )]
    #[serde(serialize_with = "listing::text")]
    pub recovery_agent_removal_limit: RemovalShare,
    /// Scheduler call rate and queue capacity per principal:
    /// {"limits":[{"principal":"batch","qps":50,"capacity":100}]}
    #[arg(
        long,
        help_heading = "Authentication and authorization",
        alias = "rate_limits",
        env = "MESOLITH_RATE_LIMITS",
        value_name = "JSON"
    )]
    #[serde(serialize_with = "listing::optional_text")]
    pub rate_limits: Option<RateLimits>,
    /// Maximum number of operator event subscribers; beyond it the oldest is disconnected
    #[arg(
        long,
        help_heading = "Logging and monitoring",
        alias = "max_operator_event_stream_subscribers",
        env = "MESOLITH_MAX_OPERATOR_EVENT_STREAM_SUBSCRIBERS",
        default_value_t = 1000
    )]
    pub max_operator_event_stream_subscribers: u32,
    /// Publish metrics for each framework
    #[arg(long, help_heading = "Logging and monitoring", alias = "publish_per_framework_metrics",
          env = "MESOLITH_PUBLISH_PER_FRAMEWORK_METRICS",
          default_value_t = true, action = clap::ArgAction::Set)]
    pub publish_per_framework_metrics: bool,
    /// Retention of completed frameworks and tasks.
    #[command(flatten)]
    pub history: HistoryFlags,
    /// Authentication and authorization flags.
    #[command(flatten)]
    pub access: AccessFlags,
    /// Modules.
    #[command(flatten)]
    pub modules: ModuleFlags,
    /// TLS flags.
    #[command(flatten)]
    #[serde(serialize_with = "listing::tls")]
    pub tls: TlsFlags,
    /// Journal flags.
    #[command(flatten)]
    pub journal: JournalFlags,
    /// Leader publication for `zk://` clients.
    #[command(flatten)]
    #[serde(skip_serializing_if = "ZooKeeperFlags::is_unused")]
    pub zookeeper: ZooKeeperFlags,
}

fn parse_feature_level(
    text: &str,
) -> Result<FeatureLevel, Box<dyn std::error::Error + Send + Sync>> {
    Ok(text.parse::<u32>()?.try_into()?)
}

impl Config {
    /// Returns the settings of the state machine.
    pub fn settings(&self) -> Settings {
        Settings {
            agent_reregister_timeout_ms: milliseconds(self.agent_reregister_timeout),
            offer_timeout_ms: self.offer_timeout.map(milliseconds),
            allocation_interval_ms: milliseconds(self.allocation_interval),
            root_submissions: self.root_submissions,
            roles: self.allowlists.roles.clone().map(FromIterator::from_iter),
            whitelist: self.allowlists.whitelist.as_ref().map(|it| it.hosts.get()),
            weights: self.weights.as_ref().map(Weights::thousandths).unwrap_or_default(),
            agent_memory_ms: milliseconds(self.registry_max_agent_age),
            agents_remembered: self.registry_max_agent_count,
            removal_limit: self.agent_removal_rate_limit.map(RemovalRate::limit),
            recovery_removal_permille: self.recovery_agent_removal_limit.0,
            retention: self.history.retention(),
            ..self.allocation.settings()
        }
    }

    /// Returns how long an agent may be silent or disconnected before it is marked unreachable.
    pub fn ping_timeout(&self) -> Duration {
        self.agent_ping_timeout.saturating_mul(self.max_agent_ping_timeouts)
    }

    /// Returns the path of the log file that this master writes.
    pub fn own_log(&self) -> Option<PathBuf> {
        self.log_dir.as_ref().map(|directory| directory.join("mesolith-master.log"))
    }

    /// Returns the path of the log file that is served as `/master/log`.
    pub(crate) fn served_log(&self) -> Option<PathBuf> {
        self.external_log_file.clone().or_else(|| self.own_log())
    }
}

/// Parses an interval, which must not be zero.
fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = duration_text::parse(text).map_err(|error| error.to_string())?;
    if interval < Duration::from_millis(1) {
        return Err("the interval must be at least 1ms".to_owned());
    }
    Ok(interval)
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        config: Config,
    }

    pub(crate) fn parse(arguments: &[&str]) -> Result<Config, String> {
        let arguments = ["master", "--work-dir", "d"].iter().chain(arguments);
        Cli::try_parse_from(arguments).map(|cli| cli.config).map_err(|error| error.to_string())
    }

    fn check_address(arguments: &[&str], expected: &str) {
        assert_eq!(parse(arguments).expect("flags").address(), expected, "{arguments:?}");
    }

    #[test]
    fn the_quorum_address_follows_the_spelling_in_masters() {
        check_address(&[], "127.0.0.1:5050");
        check_address(&["--ip", "10.0.0.1", "--port", "1"], "10.0.0.1:1");
        check_address(&["--hostname", "h"], "h:5050");
        check_address(
            &["--ip", "127.0.0.1", "--masters", "a:5050,localhost:5050"],
            "localhost:5050",
        );
        check_address(&["--advertise-ip", "10.0.0.2", "--advertise-port", "7"], "10.0.0.2:7");
    }

    #[test]
    fn mesos_flag_spellings_are_accepted() {
        let config = parse(&[
            "--agent_ping_timeout=1secs",
            "--max-agent-ping-timeouts=3",
            "--root_submissions=false",
            "--offer_timeout=2mins",
        ])
        .expect("flags");
        assert_eq!(config.ping_timeout(), Duration::from_secs(3));
        assert!(!config.settings().root_submissions);
        assert_eq!(config.settings().offer_timeout_ms, Some(120_000));
        assert!(parse(&["--allocation-interval=soon"]).unwrap_err().contains("soon"));
        for none in ["0secs", "999us"] {
            let error = parse(&["--allocation-interval", none]).unwrap_err();
            assert!(error.contains("at least 1ms"), "{error}");
        }
    }
}
