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
    /// This member's number in the quorum, from 1.
    pub node: u64,
    /// Interval between the leader's heartbeats.
    pub heartbeat_ms: u64,
    /// A follower starts an election once its leader has been silent for a random time in this range. A leader whose
    /// process has exited is replaced sooner.
    pub election_ms: (u64, u64),
    /// When the oldest history may go.
    pub retention: Retention,
    /// Whether the oldest history is pruned when disk space is low. `None` enables it unless the cluster was created by a
    /// release without this feature.
    pub prune_on_low_space: Option<bool>,
    /// Disk space is low below this many free bytes. `None` derives it from the size of the filesystem.
    pub min_free_bytes: Option<u64>,
    /// A snapshot is taken after so many bytes of entries, and at least four times as many as the last one
    /// took itself; or after `snapshot_entries`.
    pub snapshot_bytes: u64,
    /// A snapshot is taken after so many entries, or after `snapshot_bytes`.
    pub snapshot_entries: u64,
    /// Entries are moved from the tail into a closed segment of the history when so many bytes of
    /// them are applied.
    pub segment_bytes: u64,
    /// How many bytes of the newest entries are kept in memory.
    pub cache_bytes: usize,
    /// What proposals are about: closed segments have an index of it.
    pub subjects: Subjects,
    /// Where what the retention policy lets go is copied first; nowhere if there is none.
    pub archive_dir: Option<PathBuf>,
}

/// When the oldest history may go. Whole segments only, and only behind a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// Segments closed longer ago than this go.
    pub max_age: Option<Duration>,
    /// The oldest segments go while all of them together are larger than this.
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

    /// Returns how long a leader keeps serving without an acknowledgement from a majority.
    pub(crate) fn quorum_timeout(&self) -> Duration {
        Duration::from_millis(self.election_ms.1.saturating_mul(2))
    }

    /// Returns the deadline of heartbeat and vote requests.
    pub(crate) fn rpc_timeout(&self) -> Duration {
        Duration::from_millis(self.election_ms.1.saturating_mul(5))
    }

    /// openraft's own settings. Those that are not from `self` are explained in the decision on
    /// openraft; a test holds `enable_leader_restore`, without which committed data forks.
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
            let what = "the heartbeat interval must be positive and below the election timeout";
            return Err(OpenError::Settings(what.into()));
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
            enable_elect: false,
            enable_leader_restore: Some(runtime::planted("LeaderResumesTerm")),
            enable_pre_vote: Some(true),
            max_payload_entries: MAX_ENTRIES_PER_FRAME,
            snapshot_policy: openraft::SnapshotPolicy::Never,
            // entries leave by the retention policy, never because a snapshot was taken
            max_in_snapshot_log_to_keep: u64::MAX,
            purge_batch_size: 1,
            install_snapshot_timeout: SNAPSHOT_TIMEOUT_MS,
            backoff: "50ms, 100ms, 200ms ..500ms".into(),
            ..openraft::Config::default()
        };
        config.validate().map_err(|error| OpenError::Settings(error.to_string()))
    }
}

const ELECTION_MS_MAX: u64 = 86_400_000;
/// The most entries in one append to a peer.
const MAX_ENTRIES_PER_FRAME: u64 = 1024;
/// A snapshot that takes longer than this to reach a peer is started anew.
const SNAPSHOT_TIMEOUT_MS: u64 = 600_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restarted_leader_never_resumes_its_term() {
        // with asynchronous appends a leader that resumes its term may issue other entries under
        // indexes its followers already hold
        let config = Config::new("unused", 1).to_raft().expect("defaults are valid");
        assert_eq!(config.enable_leader_restore, Some(false));
        assert_eq!(config.enable_pre_vote, Some(true));
        assert_eq!(config.snapshot_policy, openraft::SnapshotPolicy::Never);
    }

    #[test]
    fn impossible_settings_are_named() {
        let check = |change: fn(&mut Config)| {
            let mut config = Config::new("unused", 1);
            change(&mut config);
            config.to_raft().expect_err("refused").to_string()
        };
        assert!(check(|config| config.node = 0).contains("at least 1"));
        assert!(check(|config| config.election_ms = (300, 150)).contains("election"));
        assert!(check(|config| config.heartbeat_ms = 5000).contains("heartbeat"));
    }
}
