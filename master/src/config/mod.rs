//! The master's flags, with Mesos's names where they exist.

pub(crate) mod clock;

use std::path::PathBuf;
use std::time::Duration;

use statemachine::LeaderSettings;

mod access;
mod address;
mod allocation;
mod allowlists;
mod dns;
mod exposure;
mod flags;
mod history;
mod migration;
mod minimums;
mod modules;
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
pub use quorum::QuorumError;
pub(crate) use rates::Rate;
pub use rates::{RateLimits, RateLimitsError};
pub use removal::{RemovalRate, RemovalRateError, RemovalShare, RemovalShareError};
pub use retention::JournalFlags;
pub use services::ServiceFlags;
pub use weights::{Weights, WeightsError};
pub use work_dir::existing_journal;
pub use zookeeper::ZooKeeperFlags;

impl Flags {
    /// Returns the settings of the state machine.
    pub fn settings(&self) -> LeaderSettings {
        LeaderSettings {
            agent_reregister_timeout_ms: milliseconds(self.agent_reregister_timeout),
            offer_timeout_ms: self.offer_timeout.map(milliseconds),
            allocation_interval_ms: milliseconds(self.allocation_interval),
            root_submissions: self.root_submissions,
            roles: self.allowlists.roles.clone().map(FromIterator::from_iter),
            whitelist: self.allowlists.whitelist.as_ref().map(|it| it.hosts.get()),
            weights: self.weights.as_ref().map_or_default(Weights::thousandths),
            agent_memory_ms: milliseconds(self.registry_max_agent_age),
            agents_remembered: self.registry_max_agent_count,
            removal_limit: self.agent_removal_rate_limit.map(RemovalRate::limit),
            recovery_removal_permille: self.recovery_agent_removal_limit.0,
            retention: self.history.retention(),
            agent_ping_timeout_ms: Some(milliseconds(self.ping_timeout())),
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
        config: Flags,
    }

    pub(crate) fn parse(arguments: &[&str]) -> Result<Flags, String> {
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
