//! The status of a journal and its members, for operators.

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;

use crate::raft::membership;
use crate::raft::run::RaftInstance;
use crate::types::chain::Hash;

/// The status of a journal, as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// This node's ID.
    pub node: u64,
    /// The cluster ID; empty before the quorum is formed.
    pub cluster_id: String,
    /// The highest known term.
    pub term: u64,
    /// The leader of that term, if known.
    pub leader: Option<u64>,
    /// The index of the oldest retained entry.
    pub first_index: u64,
    /// The index of the newest entry, committed or not.
    pub last_index: u64,
    /// The highest index that is known to be committed.
    pub committed: u64,
    /// The highest index that the state machine has applied.
    pub applied: u64,
    /// Hash over everything up to `applied`, equal on all nodes at the same index; `None` before
    /// the first entry.
    pub hash: Option<Hash>,
    /// Index of its newest snapshot, 0 when it has none.
    pub snapshot: u64,
    /// All members, by node ID.
    pub members: Vec<MemberStatus>,
    /// leader, follower, candidate, learner, rebuilding or stopped.
    pub state: String,
    /// Why the journal is stopped, such as a full disk or an entry from a newer version.
    pub stopped: Option<String>,
}

/// One member of the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its node ID.
    pub node: u64,
    /// Its address as host:port.
    pub address: String,
    /// The [`incarnation`](crate::Identity::incarnation) of the data directory it joined with.
    pub incarnation: String,
    /// Whether it is a voter rather than a learner.
    pub voter: bool,
    /// The highest index that is known to be replicated to it; `None` unless this node leads.
    pub matched: Option<u64>,
}

impl Status {
    /// Fills in the fields that come from a Raft instance.
    pub(crate) fn fill(&mut self, run: &RaftInstance) {
        let metrics = run.raft.metrics();
        let metrics = metrics.borrow_watched();
        let store = &run.replica.store;
        let hash = store.mark(self.applied);
        self.hash = hash
            .inspect_err(|error| tracing::error!(%error, "status"))
            .ok()
            .flatten()
            .map(|mark| mark.hash);
        self.term = metrics.current_term;
        self.leader = metrics.current_leader;
        self.first_index = store.begin();
        self.last_index = store.last().map_or(0, |last| last.index);
        self.committed = metrics.local_committed.map_or(0, |committed| committed.index);
        self.state = match metrics.state {
            ServerState::Leader => "leader",
            _ if run.server.admission.rebuild.is_pending() => "rebuilding",
            ServerState::Follower => "follower",
            ServerState::Candidate => "candidate",
            ServerState::Learner => "learner",
            ServerState::Shutdown => "stopped",
        }
        .into();
        if let Some(reason) = run.server.split.get() {
            self.state = reason.into();
        }
        self.members = membership::list(&metrics.membership_config);
        let replication = metrics.replication.as_ref();
        for member in &mut self.members {
            let matched = replication.and_then(|replication| replication.get(&member.node));
            member.matched = matched.map(|matched| matched.as_ref().map_or(0, |at| at.index));
        }
    }
}
