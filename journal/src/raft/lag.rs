//! Determines which voters are behind their leader, and why.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use openraft::metrics::RaftMetrics;

use crate::raft::network::Network;
use crate::runtime;
use crate::types::raft::TypeConfig;

/// The minimum interval between two samples of the log's length, and their maximum number.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const SAMPLES_MAX: usize = 64;

/// A voter on which the quorum cannot rely for its next commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaggingVoter {
    /// Its node ID.
    pub node: u64,
    /// Its address as host:port.
    pub address: String,
    /// Why it is behind.
    pub cause: LagCause,
    /// A lower bound of the time for which the cause has lasted.
    pub duration: Duration,
    /// How many of the leader's entries it is not known to have.
    pub missing_entries: u64,
}

/// Why a voter is behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LagCause {
    /// It has lost entries that it acknowledged, and is not rebuilt yet.
    Reverted,
    /// It is down or partitioned, or rejects entries, as with a full disk.
    Unreachable,
    /// It responds, but lacks an entry that is older than 8/3 election timeouts.
    Stalled,
}

impl fmt::Display for LagCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Reverted => {
                "it runs on an older copy of its disk, and is rebuilt once the other voters respond"
            }
            Self::Unreachable => "it does not respond, or rejects the leader's entries",
            Self::Stalled => "it responds, but has not stored the leader's recent entries",
        })
    }
}

/// Samples of when the leader's log had reached an index, oldest first. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct LagMonitor(Arc<Mutex<VecDeque<Sample>>>);

struct Sample {
    term: u64,
    index: u64,
    at: Instant,
}

impl LagMonitor {
    /// Records the length of this leader's log. `timeout` is the age at which a missing entry counts as a stall.
    pub(crate) fn sample(&self, metrics: &RaftMetrics<TypeConfig>, timeout: Duration) {
        let (term, index, at) =
            (metrics.current_term, metrics.last_log_index.unwrap_or(0), runtime::now());
        let mut samples = self.lock();
        samples.retain(|sample| sample.term == term);
        if samples.back().is_none_or(|last| {
            last.index < index && last.at + SAMPLE_INTERVAL.max(timeout / 4) <= at
        }) {
            samples.push_back(Sample { term, index, at });
        }
        if samples.len() > SAMPLES_MAX {
            samples.pop_front();
        }
    }

    /// Lists the lagging voters by node ID. Only a leader has the metrics for that.
    pub(crate) fn list(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        network: &Network,
        timeout: Duration,
    ) -> Vec<LaggingVoter> {
        let (membership, term) = (metrics.membership_config.membership(), metrics.current_term);
        let samples = self.lock();
        let lagging = |node: u64| {
            let matched = metrics.replication.as_ref()?.get(&node)?.map_or(0, |entry| entry.index);
            let missed =
                samples.iter().find(|sample| sample.term == term && sample.index > matched);
            let stalled =
                missed.map(|sample| runtime::elapsed(sample.at)).filter(|age| *age > timeout);
            let unreachable = network.peers.unreachable_for(node, timeout);
            // A voter that accepts heartbeats and rejects entries is unreachable only for moments.
            let causes = [
                (
                    LagCause::Reverted,
                    network.acknowledgements.reverted_since(term, node).map(runtime::elapsed),
                ),
                (
                    LagCause::Unreachable,
                    unreachable.filter(|age| stalled.is_none() || *age > timeout / 2),
                ),
                (LagCause::Stalled, stalled),
            ];
            let (cause, duration) =
                causes.into_iter().find_map(|(cause, duration)| Some((cause, duration?)))?;
            let address = membership.get_node(&node)?.address.clone();
            let missing_entries = metrics.last_log_index.unwrap_or(0).saturating_sub(matched);
            Some(LaggingVoter { node, address, cause, duration, missing_entries })
        };
        membership.voter_ids().filter_map(lagging).collect()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Sample>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
