//! The flags that were added after [`Config`] was released.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Command, FromArgMatches};
use protocol::{duration_text, size_text};

use super::{Config, DnsFlags};

/// Further master flags. Start from [`Options::default`], and use the result in [`Flags`](super::Flags).
// A field is all that a new flag needs: the command line, flag files, `--check` and `/flags` are derived from it. Give
// it `long`, `env` and `help_heading`, and a default unless it is an `Option`. A group of flags is a struct with the same
// attributes as this one, added with `#[command(flatten)]`.
#[derive(Clone, Debug, Args, serde::Serialize)]
#[non_exhaustive]
pub struct Options {
    /// The flags of the built-in scheduler.
    #[command(flatten)]
    pub services: super::ServiceFlags,
    /// The DNS server.
    #[command(flatten)]
    pub dns: DnsFlags,
    /// The migration from Apache Mesos.
    #[command(flatten)]
    pub migration: super::MigrationFlags,
    /// Memory for all requests in flight, at least 128MB. Above it, the largest and oldest requests are aborted
    #[arg(long, help_heading = "Network", env = "MESOLITH_MAX_REQUEST_MEMORY", value_name = "SIZE",
          default_value = "256MB", value_parser = size_text::parse)]
    #[serde(serialize_with = "super::listing::size")]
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
    #[serde(serialize_with = "super::listing::path")]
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

impl Default for Options {
    /// Returns the default of every flag, ignoring the environment.
    fn default() -> Self {
        let command = Self::augment_args(Command::new("master")).mut_args(|flag| flag.env(None));
        let parsed =
            command.try_get_matches_from(["master"]).and_then(|it| Self::from_arg_matches(&it));
        parsed.expect("every option has a default")
    }
}

impl Options {
    /// Returns the problems that the flags' value parsers cannot detect. Runs at startup and for `--check`.
    pub(crate) fn problems(&self, config: &Config) -> Vec<String> {
        let mut problems = self.dns.problems(config);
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
}
