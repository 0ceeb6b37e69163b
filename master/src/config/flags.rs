//! The declaration of a master's flags.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use protocol::redact::redacted;
use protocol::tls::TlsFlags;
use protocol::{duration_text, size_text};
use protocol_server::listing;
use statemachine::cluster::FeatureLevel;

use super::{
    AccessFlags, AllocationFlags, AllowlistFlags, DnsFlags, HistoryFlags, JournalFlags,
    MigrationFlags, ModuleFlags, RateLimits, RemovalRate, RemovalShare, ServiceFlags, Weights,
    ZooKeeperFlags,
};

/// Master configuration. Every flag can also be set in the environment, as `MESOLITH_<FLAG>`.
// A field is all that a new flag needs: the command line, flag files, `--check` and `/flags` are derived from it. Give
// it `long`, `env` and `help_heading`, and a default unless it is an `Option`.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct Flags {
    /// IP address to listen on; use :: for IPv6. Default: 0.0.0.0 with authentication or --allow-unauthenticated, else
    /// 127.0.0.1
    #[arg(long, help_heading = "Network", env = "MESOLITH_IP")]
    pub ip: Option<IpAddr>,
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
    /// The flags of the built-in scheduler.
    #[command(flatten)]
    pub services: ServiceFlags,
    /// The DNS server.
    #[command(flatten)]
    pub dns: DnsFlags,
    /// The migration from Apache Mesos.
    #[command(flatten)]
    pub migration: MigrationFlags,
    /// Memory for all requests in flight, at least 128MB. Above it, the largest and oldest requests are aborted
    #[arg(long, help_heading = "Network", env = "MESOLITH_MAX_REQUEST_MEMORY", value_name = "SIZE",
          default_value = "256MB", value_parser = size_text::parse)]
    #[serde(serialize_with = "listing::size")]
    pub max_request_memory: u64,
    /// Disconnect a scheduler whose host acknowledges no TCP traffic for this long
    #[arg(long, help_heading = "Network", env = "MESOLITH_SCHEDULER_CONNECTION_TIMEOUT", value_name = "DURATION",
          default_value = "1mins", value_parser = duration_text::parse)]
    pub scheduler_connection_timeout: Duration,
    /// Use the certificates that `mesolith init` or `join` has put in this directory, and renew them. Enables TLS, and
    /// requires authentication everywhere
    #[arg(
        long,
        help_heading = "Authentication and authorization",
        env = "MESOLITH_NODE_DIR",
        value_name = "PATH"
    )]
    #[serde(serialize_with = "listing::path")]
    pub node_dir: Option<PathBuf>,
    /// While a cluster moves to --node-dir, also accept plaintext connections, and agents that have not joined yet
    #[arg(
        long,
        help_heading = "Authentication and authorization",
        env = "MESOLITH_ACCEPT_UNMANAGED_AGENTS",
        requires = "node_dir"
    )]
    pub accept_unmanaged_agents: bool,
}

impl Flags {
    /// Returns the problems that the flags' value parsers cannot detect. Runs at startup and for `--check`.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems = self.dns.problems(self);
        problems.extend(self.check_exposure().err().map(|error| error.to_string()));
        // The largest gRPC message must fit beside other traffic.
        if self.max_request_memory < 128 << 20 {
            problems.push("--max-request-memory must be at least 128MB".to_owned());
        }
        if !(1..=86_400).contains(&self.scheduler_connection_timeout.as_secs()) {
            problems
                .push("--scheduler-connection-timeout must be between 1secs and 1days".to_owned());
        }
        problems
    }

    /// Lists the flags for `/flags`, with passwords masked.
    pub(crate) fn list(&self) -> BTreeMap<String, String> {
        let effective = Self { ip: Some(self.ip()), ..self.clone() };
        listing::list(&effective).into_iter().map(|(name, value)| (name, redacted(value))).collect()
    }
}

/// Parses a level that a leader can keep.
fn parse_feature_level(
    text: &str,
) -> Result<FeatureLevel, Box<dyn std::error::Error + Send + Sync>> {
    let (level, minimum) = (text.parse::<u32>()?, FeatureLevel::MINIMUM);
    if level < minimum.into() {
        return Err(format!(
            "this release requires feature level {minimum}; upgrade to the previous release first and let it reach \
             that level, or stop all daemons and start this release without the flag"
        )
        .into());
    }
    Ok(level.try_into()?)
}

/// Parses an interval, which must not be zero.
fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = duration_text::parse(text).map_err(|error| error.to_string())?;
    if interval < Duration::from_millis(1) {
        return Err("the interval must be at least 1ms".to_owned());
    }
    Ok(interval)
}

#[cfg(test)]
mod tests {
    use crate::config::tests::parse;

    #[test]
    fn the_feature_level_cannot_be_held_below_the_minimum() {
        let held = |level| {
            parse(&["--max-feature-level", level]).map(|it| it.max_feature_level.map(u32::from))
        };
        assert_eq!(held("7"), Ok(Some(7)));
        assert!(held("6").is_err_and(|it| it.contains("requires feature level 7")));
        assert!(held("99").is_err_and(|it| it.contains("unsupported feature level 99")));
    }

    #[test]
    fn values_are_listed_in_their_flag_syntax() {
        let domain = r#"{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"eu-1"}}}"#;
        let flags = [
            ("offer_timeout", "2mins"),
            ("masters", "a:1,b:1,c:1"),
            ("roles", "a,b/c"),
            ("role_sorter", "random"),
            ("weights", "a=2"),
            ("domain", domain),
            ("recovery_agent_removal_limit", "12.5%"),
            ("journal_max_bytes", "100"),
            ("authenticate_agents", "true"),
            ("module_timeout", "3secs"),
            ("advertise_ip", "::1"),
        ];
        let words = flags.map(|(name, value)| format!("--{}={value}", name.replace('_', "-")));
        let listed = parse(&words.each_ref().map(String::as_str)).expect("flags").list();
        for (name, value) in flags {
            assert_eq!(listed[name], value, "{name}");
        }
    }

    #[test]
    fn unset_flags_and_passwords_are_omitted() {
        let defaults = parse(&[]).expect("flags").list();
        assert_eq!((&*defaults["hooks"], &*defaults["port"]), ("", "5050"));
        for name in ["offer_timeout", "zk_session_timeout", "fair_sharing_excluded_resource_names"]
        {
            assert!(!defaults.contains_key(name), "{name}");
        }
        let listed = parse(&["--zk=zk://user:hush@host:2181/mesos"]).expect("flags").list();
        assert_eq!(listed["zk_session_timeout"], "10secs");
        assert!(!listed["zk"].contains("hush"), "{listed:?}");
    }
}
