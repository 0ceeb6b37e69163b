//! Journal flags: retention, segment and snapshot sizes, and Raft timing.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use journal::Retention;
use protocol::{duration_text, size_text};

/// The flags that configure the journal.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
pub struct JournalFlags {
    /// Prune history segments older than this duration. No limit by default.
    #[arg(long, help_heading = "Journal", alias = "journal_max_age",
          env = "MESOLITH_JOURNAL_MAX_AGE",
          value_parser = duration_text::parse)]
    pub journal_max_age: Option<Duration>,
    /// Prune the oldest history segments while their total size exceeds this, such as 10GB. No limit by default.
    #[arg(
        long,
        help_heading = "Journal",
        alias = "journal_max_bytes",
        env = "MESOLITH_JOURNAL_MAX_BYTES",
        value_parser = size_text::parse_bytes
    )]
    pub journal_max_bytes: Option<u64>,
    /// Prune the oldest history when free disk space is below --journal-min-free-bytes. On by default, except in
    /// clusters created by a release without this flag.
    #[arg(
        long,
        help_heading = "Journal",
        alias = "journal_prune_on_low_space",
        env = "MESOLITH_JOURNAL_PRUNE_ON_LOW_SPACE",
        value_name = "BOOL"
    )]
    pub journal_prune_on_low_space: Option<bool>,
    /// Free disk space to maintain by pruning, in bytes. Default: the larger of 1 GiB and four snapshots, but at most a
    /// quarter of the filesystem.
    #[arg(
        long,
        help_heading = "Journal",
        alias = "journal_min_free_bytes",
        env = "MESOLITH_JOURNAL_MIN_FREE_BYTES",
        value_parser = size_text::parse_bytes
    )]
    pub journal_min_free_bytes: Option<u64>,
    /// Copy segments and snapshots to this directory before pruning them. Read it with `mesolith replay --archive`.
    #[arg(
        long,
        help_heading = "Journal",
        alias = "journal_archive_dir",
        env = "MESOLITH_JOURNAL_ARCHIVE_DIR"
    )]
    #[serde(serialize_with = "protocol_server::listing::path")]
    pub journal_archive_dir: Option<PathBuf>,
    /// Save the current state and its encryption keys in this directory every hour, for `mesolith backup restore`. The last
    /// three backups stay, and the first of each of the last three days.
    #[arg(
        long,
        help_heading = "Journal",
        alias = "journal_backup_dir",
        env = "MESOLITH_JOURNAL_BACKUP_DIR"
    )]
    #[serde(serialize_with = "protocol_server::listing::path")]
    pub journal_backup_dir: Option<PathBuf>,
    /// Close a history segment after this many bytes of committed entries.
    #[arg(long, help_heading = "Journal", alias = "journal_segment_bytes",
          env = "MESOLITH_JOURNAL_SEGMENT_BYTES",
          default_value_t = 16 << 20, value_parser = positive_size)]
    pub journal_segment_bytes: u64,
    /// Take a snapshot after this many bytes of entries, or four times the size of the last snapshot if that is more.
    #[arg(long, help_heading = "Journal", alias = "journal_snapshot_bytes",
          env = "MESOLITH_JOURNAL_SNAPSHOT_BYTES",
          default_value_t = 16 << 20, value_parser = positive_size)]
    pub journal_snapshot_bytes: u64,
    /// Take a snapshot after this many entries at the latest.
    #[arg(long, help_heading = "Journal", alias = "journal_snapshot_entries",
          env = "MESOLITH_JOURNAL_SNAPSHOT_ENTRIES",
          default_value_t = 100_000, value_parser = at_least_one())]
    pub journal_snapshot_entries: u64,
    /// Interval between the heartbeats of a Raft leader that is not idle. At most half the election timeout.
    #[arg(long, help_heading = "Quorum", alias = "raft_heartbeat_interval",
          env = "MESOLITH_RAFT_HEARTBEAT_INTERVAL",
          value_name = "DURATION", default_value = "40ms", value_parser = duration_text::parse)]
    pub raft_heartbeat_interval: Duration,
    /// Minimum time without a heartbeat before a master starts an election. A leader whose process has exited is
    /// replaced sooner.
    #[arg(long, help_heading = "Quorum", alias = "raft_election_timeout",
          env = "MESOLITH_RAFT_ELECTION_TIMEOUT",
          value_name = "DURATION", default_value = "1500ms", value_parser = duration_text::parse)]
    pub raft_election_timeout: Duration,
}

fn positive_size(text: &str) -> Result<u64, String> {
    Some(size_text::parse_bytes(text)?)
        .filter(|size| *size > 0)
        .ok_or_else(|| "must be at least 1 byte".to_owned())
}

fn at_least_one() -> RangedU64ValueParser {
    RangedU64ValueParser::new().range(1..)
}

impl JournalFlags {
    /// Validates the Raft timing at startup; the journal is opened only after the other masters have responded.
    pub(crate) fn check_timing(&self) -> Result<(), journal::OpenError> {
        let (heartbeat, election) = (self.raft_heartbeat_interval, self.raft_election_timeout);
        let problem =
            if !(Duration::from_millis(200)..=Duration::from_secs(3600)).contains(&election) {
                "--raft-election-timeout must be between 200ms and 1hrs"
            } else if !(Duration::from_millis(1)..=election / 2).contains(&heartbeat) {
                "--raft-heartbeat-interval must be between 1ms and half of --raft-election-timeout"
            } else {
                return Ok(());
            };
        Err(journal::OpenError::Settings(problem.into()))
    }

    /// Returns the configuration of the journal of `node` in `dir`.
    pub(crate) fn settings(&self, dir: &Path, node: u64) -> journal::Config {
        let election_ms = super::milliseconds(self.raft_election_timeout);
        journal::Config {
            heartbeat_ms: super::milliseconds(self.raft_heartbeat_interval),
            election_ms: (election_ms, election_ms.saturating_add(election_ms / 3)),
            retention: Retention {
                max_age: self.journal_max_age,
                max_bytes: self.journal_max_bytes,
            },
            prune_on_low_space: self.journal_prune_on_low_space,
            min_free_bytes: self.journal_min_free_bytes,
            archive_dir: self.journal_archive_dir.clone(),
            subjects: history::SUBJECTS,
            segment_bytes: self.journal_segment_bytes,
            snapshot_bytes: self.journal_snapshot_bytes,
            snapshot_entries: self.journal_snapshot_entries,
            ..journal::Config::new(dir, node)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse;
    use super::*;

    #[test]
    fn flag_defaults_match_the_journal_defaults() {
        let settings = parse(&[]).expect("flags").journal.settings(Path::new("d"), 2);
        let expected =
            journal::Config { subjects: history::SUBJECTS, ..journal::Config::new("d", 2) };
        assert_eq!(format!("{settings:?}"), format!("{expected:?}"));
    }

    #[test]
    fn timing_flags_are_validated_and_reach_the_journal() {
        let flags = |arguments: &[&str]| parse(arguments).expect("flags").journal;
        let slow = flags(&["--raft-election-timeout=6secs", "--raft_heartbeat_interval=1secs"]);
        slow.check_timing().expect("valid");
        let settings = slow.settings(Path::new("d"), 1);
        assert_eq!((settings.heartbeat_ms, settings.election_ms), (1000, (6000, 8000)));
        for (flag, value) in [
            ("--raft-election-timeout", "100ms"),
            ("--raft-heartbeat-interval", "0ms"),
            ("--raft-heartbeat-interval", "1secs"),
        ] {
            let error = flags(&[flag, value]).check_timing().expect_err("invalid");
            assert!(error.to_string().contains(&format!("{flag} must")), "{error}");
        }
    }

    #[test]
    fn retention_flags_reach_the_journal() {
        let config = parse(&["--journal-max-age=2weeks", "--journal_max_bytes=100"]);
        let config = config.expect("flags");
        let retention = config.journal.settings(Path::new("d"), 1).retention;
        let max_age = Some(Duration::from_hours(336));
        assert_eq!(retention, Retention { max_age, max_bytes: Some(100) });
        let listed = protocol_server::listing::list(&config);
        assert_eq!(listed["journal_max_bytes"], "100");
        assert_eq!(listed["journal_max_age"], "2weeks");
        parse(&["--journal-snapshot-entries=0"]).expect_err("zero entries");
    }
}
