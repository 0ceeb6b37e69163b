//! The status of a journal and its members, for operators.

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;

use crate::raft::membership;
use crate::raft::run::RaftInstance;
use crate::types::chain::Hash;

/// How a journal is doing, as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// This node.
    pub node: u64,
    /// Names the quorum; empty before it is formed.
    pub cluster_id: String,
    /// The newest term it has heard of.
    pub term: u64,
    /// Who leads in it, if known.
    pub leader: Option<u64>,
    /// First index its history holds.
    pub first_index: u64,
    /// Newest entry it holds, committed or not.
    pub last_index: u64,
    /// Up to where it knows entries to be committed.
    pub committed: u64,
    /// Up to where its machine has applied them.
    pub applied: u64,
    /// Hash over everything up to `applied`, equal on all nodes at the same index; `None` before
    /// the first entry.
    pub hash: Option<Hash>,
    /// Index of its newest snapshot, 0 when it has none.
    pub snapshot: u64,
    /// Everyone in the quorum, by number.
    pub members: Vec<MemberStatus>,
    /// leader, follower, candidate, learner or stopped.
    pub state: String,
    /// Why the journal takes no decisions: a full disk, an entry of a newer version.
    pub stopped: Option<String>,
}

/// One member of the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its number.
    pub node: u64,
    /// Its address as host:port.
    pub address: String,
    /// The [`incarnation`](crate::Identity::incarnation) of the data directory it joined with.
    pub incarnation: String,
    /// Whether it votes; a learner only follows.
    pub voter: bool,
    /// How far the leader knows it to have the journal; `None` unless this node leads.
    pub matched: Option<u64>,
}

impl Status {
    /// Takes over what a run knows.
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
            ServerState::Follower => "follower",
            ServerState::Candidate => "candidate",
            ServerState::Learner => "learner",
            ServerState::Shutdown => "stopped",
        }
        .into();
        if let Some(why) = run.server.split.get() {
            self.state = why.into();
        }
        self.members = membership::list(&metrics.membership_config);
        let replication = metrics.replication.as_ref();
        for member in &mut self.members {
            let matched = replication.and_then(|replication| replication.get(&member.node));
            member.matched = matched.map(|matched| matched.as_ref().map_or(0, |at| at.index));
        }
    }
}
