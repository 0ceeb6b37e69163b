//! Journal settings and their translation into openraft's configuration.

use std::path::PathBuf;
use std::time::Duration;

use crate::runtime;
use crate::types::error::OpenError;
use crate::types::subject::Subjects;

/// How a journal is opened.
#[derive(Clone, Debug)]
pub struct Config {
    /// The data directory; created when absent.
    pub dir: PathBuf,
    /// This member's node ID, from 1.
    pub node: u64,
    /// Interval between the leader's heartbeats while it serves reads, or a member does not watch it. Otherwise the interval
    /// is a third of the election timeout, up to 500 ms, if that is longer.
    pub heartbeat_ms: u64,
    /// A follower starts an election once its leader has been silent for a random time in this range. A leader whose
    /// process has exited is replaced sooner.
    pub election_ms: (u64, u64),
    /// When the oldest history is pruned.
    pub retention: Retention,
    /// Whether the oldest history is pruned when disk space is low. `None` enables it unless the cluster was created by a
    /// release without this feature.
    pub prune_on_low_space: Option<bool>,
    /// Disk space is low below this many free bytes. `None` derives it from the size of the filesystem.
    pub min_free_bytes: Option<u64>,
    /// A snapshot is taken after this many bytes of entries, and at least four times the size of the last snapshot; or
    /// after `snapshot_entries`.
    pub snapshot_bytes: u64,
    /// A snapshot is taken after this many entries, or after `snapshot_bytes`.
    pub snapshot_entries: u64,
    /// Applied entries move from the tail into a segment when they reach this many bytes.
    pub segment_bytes: u64,
    /// How many bytes of the newest entries are kept in memory.
    pub cache_bytes: usize,
    /// The rules by which segments index their entries.
    pub subjects: Subjects,
    /// The directory to which history is copied before it is pruned, if any.
    pub archive_dir: Option<PathBuf>,
}

/// When the oldest history is pruned. Only whole segments that a snapshot covers are pruned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// Segments that were closed longer ago than this are pruned.
    pub max_age: Option<Duration>,
    /// The oldest segments are pruned while their total size exceeds this.
    pub max_bytes: Option<u64>,
}

impl Config {
    /// Returns the defaults: a heartbeat every 40 ms and an election timeout of 1.5 to 2 s.
    pub fn new(dir: impl Into<PathBuf>, node: u64) -> Self {
        Self {
            dir: dir.into(),
            node,
            heartbeat_ms: 40,
            election_ms: (1500, 2000),
            retention: Retention::default(),
            prune_on_low_space: None,
            min_free_bytes: None,
            snapshot_bytes: 16 << 20,
            snapshot_entries: 100_000,
            segment_bytes: 16 << 20,
            cache_bytes: 32 << 20,
            subjects: Subjects::NONE,
            archive_dir: None,
        }
    }

    /// Returns the interval between the heartbeats of a leader that serves no reads, and that all members watch.
    pub(crate) fn idle_heartbeat(&self) -> Duration {
        Duration::from_millis(
            (self.election_ms.0 / 3).min(IDLE_HEARTBEAT_MS_MAX).max(self.heartbeat_ms),
        )
    }

    /// Returns the interval between a member's checks while its leader is in doubt.
    pub(crate) fn poll_interval(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms.clamp(40, 150))
    }

    /// Returns how long a leader keeps serving without an acknowledgement from a majority.
    pub(crate) fn quorum_timeout(&self) -> Duration {
        Duration::from_millis(self.election_ms.1.saturating_mul(2))
    }

    /// Returns the deadline of heartbeat and vote requests.
    pub(crate) fn rpc_timeout(&self) -> Duration {
        Duration::from_millis(self.election_ms.1.saturating_mul(5))
    }

    /// Builds openraft's settings. `docs/internals/decisions/raft.md` explains the fixed ones.
    pub(crate) fn to_raft(&self) -> Result<openraft::Config, OpenError> {
        if self.node == 0 {
            return Err(OpenError::Settings("the node ID must be at least 1".into()));
        }
        let (min, max) = self.election_ms;
        if min >= max || max > ELECTION_MS_MAX {
            return Err(OpenError::Settings(format!(
                "the election timeout of {min} to {max} ms must be an ascending range below one day"
            )));
        }
        if !(1..min).contains(&self.heartbeat_ms) {
            let message = "the heartbeat interval must be positive and below the election timeout";
            return Err(OpenError::Settings(message.into()));
        }
        // openraft uses its heartbeat interval and election timeout as request deadlines, and discards later responses.
        // They serve only that purpose here: `raft::election` triggers heartbeats and elections.
        let deadline = self.rpc_timeout().as_millis() as u64;
        let config = openraft::Config {
            cluster_name: "journal".into(),
            heartbeat_interval: if runtime::planted("ShortHeartbeatDeadline") {
                40
            } else {
                deadline - 2
            },
            election_timeout_min: deadline - 1,
            election_timeout_max: deadline,
            // `raft::rebuild` makes this safe. Without it, replication to a reverted member stalls.
            allow_log_reversion: Some(true),
            enable_elect: false,
            enable_leader_restore: Some(false),
            enable_pre_vote: Some(true),
            max_payload_entries: MAX_ENTRIES_PER_FRAME,
            snapshot_policy: openraft::SnapshotPolicy::Never,
            // Only retention prunes entries; taking a snapshot never does.
            max_in_snapshot_log_to_keep: u64::MAX,
            purge_batch_size: 1,
            install_snapshot_timeout: SNAPSHOT_TIMEOUT_MS,
            backoff: Some("50ms, 100ms, 200ms ..500ms".into()),
            ..openraft::Config::default()
        };
        config.validate().map_err(|error| OpenError::Settings(error.to_string()))
    }
}

const ELECTION_MS_MAX: u64 = 86_400_000;
/// Followers redirect clients only to a leader that has sent a message within two seconds.
const IDLE_HEARTBEAT_MS_MAX: u64 = 500;
/// The maximum number of entries in one append.
const MAX_ENTRIES_PER_FRAME: u64 = 1024;
/// A snapshot transfer that takes longer than this is restarted.
const SNAPSHOT_TIMEOUT_MS: u64 = 600_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn openraft_starts_no_election_and_takes_no_snapshot_by_itself() {
        let config = Config::new("unused", 1).to_raft().expect("defaults are valid");
        assert_eq!((config.enable_elect, config.enable_leader_restore), (false, Some(false)));
        assert_eq!(config.enable_pre_vote, Some(true));
        assert_eq!(config.snapshot_policy, openraft::SnapshotPolicy::Never);
    }

    #[test]
    fn invalid_settings_are_rejected_with_a_reason() {
        let check = |change: fn(&mut Config)| {
            let mut config = Config::new("unused", 1);
            change(&mut config);
            config.to_raft().expect_err("rejected").to_string()
        };
        assert!(check(|config| config.node = 0).contains("at least 1"));
        assert!(check(|config| config.election_ms = (300, 150)).contains("election"));
        assert!(check(|config| config.heartbeat_ms = 5000).contains("heartbeat"));
    }
}
