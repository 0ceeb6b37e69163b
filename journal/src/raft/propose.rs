//! Queues and pipelines proposals, and reports the outcome of each exactly once.

use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};
use openraft::metrics::RaftMetrics;
use openraft::raft::ClientWriteResult;
use openraft::{Instant as _, ServerState};
use tokio::sync::{mpsc, watch};

use crate::raft::Raft;
use crate::raft::run::RaftInstance;
use crate::runtime;
use crate::types::format::MAX_PROPOSAL_BYTES;
use crate::types::gate::{Sequence, TermGate};
use crate::types::raft::{CallbackResponder, Payload, TypeConfig};

/// The outcome of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// On a majority's disks, and applied here.
    Committed {
        /// The entry's index.
        index: u64,
    },
    /// It will never be committed: this node does not lead in that term or has lost contact with a majority, more than
    /// [`MAX_PROPOSALS_WAITING`] are queued, or the payload exceeds [`MAX_PROPOSAL_BYTES`]. Later proposals of the same
    /// term may depend on this one, so they fail too: the term ends, and its leader starts a new election.
    NotAppended,
    /// Leadership was lost or the journal stopped first: it may or may not be committed.
    Unknown,
}

/// The maximum number of queued proposals. Further proposals are rejected.
pub const MAX_PROPOSALS_WAITING: usize = 4096;
/// Queues proposals; clones share the queue.
#[derive(Clone)]
pub(crate) struct Proposals {
    queue: mpsc::Sender<Proposal>,
    gate: TermGate,
}

struct Proposal {
    term: u64,
    payload: Bytes,
    done: Completion,
}

impl Proposals {
    /// Starts a queue that forwards proposals to the current Raft instance. `lease` is the length of openraft's own
    /// leader lease.
    pub(crate) fn start(
        current: watch::Receiver<Option<RaftInstance>>,
        gate: TermGate,
        lease: Duration,
    ) -> Self {
        let (queue, receiver) = mpsc::channel(MAX_PROPOSALS_WAITING);
        runtime::spawn(forward(receiver, (current, lease), gate.clone()));
        Self { queue, gate }
    }

    pub(crate) fn push(&self, term: u64, payload: Bytes, done: Completion) {
        let proposal = Proposal { term, payload, done };
        let rejected = if proposal.payload.len() > MAX_PROPOSAL_BYTES {
            proposal
        } else {
            match self.queue.try_send(proposal) {
                Ok(()) => return,
                Err(error) => error.into_inner(),
            }
        };
        self.gate.close(term);
        rejected.done.call(Outcome::NotAppended);
    }
}

async fn forward(
    mut proposals: mpsc::Receiver<Proposal>,
    (current, lease): (watch::Receiver<Option<RaftInstance>>, Duration),
    gate: TermGate,
) {
    let mut sequence = Sequence::default();
    while let Some(Proposal { term, payload, done }) = proposals.recv().await {
        let raft = current.borrow().as_ref().map(|run| run.raft.clone());
        let Some(raft) = raft.filter(|_| !gate.is_closed(term)) else {
            done.call(Outcome::NotAppended);
            continue;
        };
        await_quorum(&raft, lease).await;
        let closing = gate.clone();
        let responder = CallbackResponder::new(move |result| {
            let outcome = outcome(&result);
            if matches!(result, Err(ClientWriteError::ForwardToLeader(rejection)) if leads(&rejection))
            {
                closing.close(term);
            }
            done.call(outcome);
        });
        let payload = Payload { bytes: payload, ticket: Some(sequence.take(term)) };
        let write = raft.write(payload).with_leader(term).responder(responder);
        // An error here drops the responder, which reports an unknown outcome.
        let _ = write.await;
    }
}

/// Waits for an acknowledgement if openraft's lease is about to expire: it would reject the proposal, which ends the term.
async fn await_quorum(raft: &Raft, lease: Duration) {
    let (until, mut metrics) = (runtime::now() + lease / 4, raft.metrics());
    let is_confirmed = |now: &RaftMetrics<TypeConfig>| {
        let is_recent = now.last_quorum_acked.is_some_and(|at| at.elapsed() < lease / 4 * 3);
        is_recent
            || now.state != ServerState::Leader
            || now.membership_config.membership().voter_ids().count() < 2
    };
    while !is_confirmed(&metrics.borrow_watched()) {
        let left = until.saturating_duration_since(runtime::now());
        let changed = runtime::timeout(left, metrics.changed()).await;
        if !matches!(changed, Ok(Ok(()))) {
            return;
        }
    }
}

/// Returns whether the node that rejected a proposal is still the leader.
fn leads(rejection: &ForwardToLeader<TypeConfig>) -> bool {
    matches!(rejection.reason, ForwardReason::LeaseExpired)
}

fn outcome(result: &ClientWriteResult<TypeConfig>) -> Outcome {
    match result {
        Ok(response) if response.data.blank => Outcome::NotAppended,
        Ok(response) => Outcome::Committed { index: response.log_id.index },
        Err(ClientWriteError::ForwardToLeader(_)) => Outcome::NotAppended,
        Err(_) => Outcome::Unknown,
    }
}

/// A callback that runs exactly once, even if it is dropped.
pub(crate) struct Completion(Option<Box<dyn FnOnce(Outcome) + Send>>);

impl Completion {
    pub(crate) fn new(done: impl FnOnce(Outcome) + Send + 'static) -> Self {
        Self(Some(Box::new(done)))
    }

    fn call(mut self, outcome: Outcome) {
        if let Some(done) = self.0.take() {
            done(outcome);
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        if let Some(done) = self.0.take() {
            done(Outcome::Unknown);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn every_proposal_completes_exactly_once() {
        let check = |act: fn(Completion), expected| {
            let (sender, receiver) = mpsc::channel();
            act(Completion::new(move |outcome| {
                sender.send(outcome).expect("listening");
            }));
            assert_eq!(receiver.iter().collect::<Vec<_>>(), [expected]);
        };
        check(drop, Outcome::Unknown);
        check(|done| done.call(Outcome::NotAppended), Outcome::NotAppended);
    }
}
