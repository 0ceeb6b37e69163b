//! Failure detection and elections. openraft counts the votes; this module decides when to ask for and grant them.
//!
//! A follower probes its leader when its watch ends or it misses heartbeats. If the probe fails outright, an election starts
//! as soon as the leader's read lease has expired. A leader that is only slow or paused gets the full election timeout.

mod driver;
mod monitor;
mod timer;

use std::sync::Arc;
use std::time::Duration;

use openraft::RaftState;
use openraft::errors::Fatal;
use openraft::raft::{TransferLeaderRequest, VoteResponse};
use tokio::sync::{Mutex, Notify};

pub(crate) use driver::drive;
use timer::ElectionTimer;

use crate::raft::Raft;
use crate::raft::network::Candidacy;
use crate::runtime;
use crate::types::config::Config;
use crate::types::raft::{TypeConfig, Vote};
use crate::types::transport::TransportError;

/// The election timer of one member; clones share it.
///
/// The lock is held from the check of the timer until openraft has the vote request or campaign. Appends take it first,
/// so none can be acknowledged, and extend the leader's read lease, between the two.
#[derive(Clone)]
pub(crate) struct Elections {
    timer: Arc<Mutex<ElectionTimer>>,
    /// Signals that a probe has shortened the timer.
    leader_lost: Arc<Notify>,
}

type VoteResult = Result<VoteResponse<TypeConfig>, TransportError>;

impl Elections {
    pub(crate) fn new(config: &Config) -> Self {
        let (min, max) = config.election_ms;
        let timeout = (Duration::from_millis(min), Duration::from_millis(max));
        let timer = ElectionTimer::new(timeout, runtime::jitter(), runtime::now());
        Self { timer: Arc::new(Mutex::new(timer)), leader_lost: Arc::default() }
    }

    /// Records a leader's message. Must complete before openraft receives the message.
    pub(crate) async fn leader_contact(&self, vote: Vote) {
        self.timer.lock().await.leader_contact(vote, runtime::now());
    }

    /// Returns whether a leader is known and presumed alive.
    pub(crate) async fn has_leader(&self) -> bool {
        let timer = self.timer.lock().await;
        timer.leader.is_some() && timer.supports_leader(runtime::now())
    }

    /// Handles a peer's vote request.
    pub(crate) async fn vote(&self, raft: &Raft, candidacy: Candidacy) -> VoteResult {
        let timer = self.timer.lock().await;
        let current = current_vote(raft).await.map_err(rejection)?;
        let request = candidacy.request(Some(current).filter(|vote| vote.committed));
        if request.leadership_transfer_from.is_none() {
            admit(&timer, raft).await?;
        }
        raft.vote(request).await.map_err(rejection)
    }

    /// Handles a peer's pre-vote request or probe.
    pub(crate) async fn pre_vote(&self, raft: &Raft, candidacy: Candidacy) -> VoteResult {
        let request = candidacy.request(None);
        if request.vote == probe().vote {
            return raft.pre_vote(request).await.map_err(rejection);
        }
        let mut timer = self.timer.lock().await;
        admit(&timer, raft).await?;
        let (candidate, its_log) = (request.vote.leader_id.voted_for, request.last_log_id);
        let mut response = raft.pre_vote(request).await.map_err(rejection)?;
        // On a slow network pre-votes cross. Granting both would split the vote, so the lower node ID wins a tie.
        if timer.is_campaigning(runtime::now())
            && *raft.node_id() < candidate
            && its_log == response.last_log_id
        {
            response.vote_granted = false;
        }
        if response.vote_granted {
            timer.defer(runtime::now());
        }
        Ok(response)
    }
}

/// Builds a pre-vote for term 0. It has no effect, and a member responds with its current vote.
pub(crate) fn probe() -> Candidacy {
    Candidacy { vote: Vote::new(0, 0), last_log_id: None, leadership_transfer: false }
}

async fn admit(timer: &ElectionTimer, raft: &Raft) -> Result<(), TransportError> {
    if timer.supports_leader(runtime::now()) {
        return Err(rejection("the current leader is presumed alive"));
    }
    let vote = current_vote(raft).await.map_err(rejection)?;
    release_leader(raft, vote).await.map_err(rejection)
}

async fn current_vote(raft: &Raft) -> Result<Vote, Fatal<TypeConfig>> {
    raft.with_raft_state(|state: &RaftState<TypeConfig>| *state.vote_ref()).await
}

/// Disables openraft's own follower lease, which the timer replaces. Its only API for that is a leadership transfer;
/// no member has node ID 0, so none starts an election because of it.
async fn release_leader(raft: &Raft, vote: Vote) -> Result<(), Fatal<TypeConfig>> {
    raft.handle_transfer_leader(TransferLeaderRequest::new(vote, 0, None)).await.map(drop)
}

fn rejection(cause: impl std::fmt::Display) -> TransportError {
    TransportError(format!("cannot vote: {cause}"))
}
