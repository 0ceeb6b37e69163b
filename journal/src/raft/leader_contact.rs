//! Tracks the last message from a leader, also while the journal is stopped, so that clients can be redirected.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use openraft::raft::AppendEntriesRequest;

use crate::raft::network::opened;
use crate::raft::status::MemberStatus;
use crate::runtime;
use crate::storage::identity::Identity;
use crate::types::raft::{TypeConfig, Vote};

/// How long a leader's last message is valid. A leader retries an unreachable member twice a second.
const VALID_FOR: Duration = Duration::from_secs(2);

/// The last message from a leader. A member with a full disk takes no part in Raft, but still receives the leader's
/// messages; a member that receives none has no leader. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct LeaderContact(Arc<Mutex<ContactState>>);

#[derive(Debug, Default)]
struct ContactState {
    members: Vec<MemberStatus>,
    /// The leader's term and node ID, and when its last message arrived.
    leader: Option<(u64, u64, Instant)>,
    first_commit: Option<u64>,
}

impl LeaderContact {
    /// Returns the leader's node ID and address, if it sent a message recently.
    pub fn leader(&self) -> Option<(u64, String)> {
        let state = self.lock();
        let (_, node, at) = state.leader?;
        let member = state.members.iter().find(|member| member.node == node);
        let member = member.filter(|_| runtime::elapsed(at) < VALID_FOR)?;
        Some((node, member.address.clone()))
    }

    /// Returns the first commit index that a leader reported to this process. A follower that has applied it has
    /// caught up with everything that was committed while it was down.
    pub fn first_commit(&self) -> Option<u64> {
        self.lock().first_commit
    }

    /// Returns whether any leader sent a message recently.
    pub(crate) fn is_recent(&self) -> bool {
        self.lock().leader.is_some_and(|(_, _, at)| runtime::elapsed(at) < VALID_FOR)
    }

    /// Returns the latest leader if its term is after `term`. openraft does not report that leader until its vote is on
    /// disk, which takes arbitrarily long if the disk hangs.
    pub(crate) fn leader_after(&self, term: u64) -> Option<u64> {
        self.lock().leader.filter(|(latest, _, _)| *latest > term).map(|(_, node, _)| node)
    }

    /// Returns the members as of the last Raft instance.
    pub(crate) fn members(&self) -> Vec<MemberStatus> {
        self.lock().members.clone()
    }

    /// Records the members of a Raft instance that has stopped.
    pub(crate) fn remember(&self, members: Vec<MemberStatus>) {
        self.lock().members = members;
    }

    /// Records the sender of an append that cannot be accepted.
    pub(crate) fn record_append(&self, identity: &Identity, request: &[u8]) {
        if let Ok(append) = opened::<AppendEntriesRequest<TypeConfig>>(identity, request) {
            self.note(&append.vote);
        }
    }

    /// Records the sender and the commit index of an append.
    pub(crate) fn note_append(&self, append: &AppendEntriesRequest<TypeConfig>) {
        self.note(&append.vote);
        let mut state = self.lock();
        state.first_commit = state.first_commit.or(append.leader_commit.map(|it| it.index));
    }

    fn note(&self, vote: &Vote) {
        let (term, node) = (vote.leader_id.term, vote.leader_id.voted_for);
        let mut state = self.lock();
        // Ignore delayed messages from an earlier leader.
        if vote.committed && state.leader.is_none_or(|(newest, _, _)| newest <= term) {
            state.leader = Some((term, node, runtime::now()));
        }
    }

    fn lock(&self) -> MutexGuard<'_, ContactState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_elected_leader_of_the_newest_term_is_reported() {
        let leader_contact = LeaderContact::default();
        let member = |node: u64| MemberStatus {
            node,
            address: format!("m:{node}"),
            incarnation: String::new(),
            voter: true,
            matched: None,
        };
        leader_contact.remember((1..=3).map(member).collect());
        let check = |vote: Vote, expected: Option<u64>| {
            leader_contact.note(&vote);
            let expected = expected.map(|node| (node, format!("m:{node}")));
            assert_eq!(leader_contact.leader(), expected, "{vote}");
        };
        check(Vote::new(4, 1), None);
        check(Vote::new_committed(3, 2), Some(2));
        check(Vote::new_committed(5, 3), Some(3));
        check(Vote::new_committed(3, 2), Some(3));
        check(Vote::new_committed(6, 9), None);
    }
}
