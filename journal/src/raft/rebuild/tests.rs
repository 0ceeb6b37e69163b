//! The rules of a rebuild, without a network.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::{Acknowledgements, Observation, Rebuild, Receipt, Recipient, Rejection, StreamStart};
use crate::types::member::Member;
use crate::types::raft::{RaftMembership, log_id};

const VOTE_TIMEOUT: Duration = Duration::from_secs(10);

/// Node 1 as the leader of term 3. Each response takes a second.
struct Leader {
    records: Acknowledgements,
    membership: RaftMembership,
    now: Instant,
}

fn recipient(node: u64) -> Recipient {
    Recipient { term: 3, node, incarnation: "".into() }
}

fn matched(index: u64) -> Observation {
    Observation::Matched(Some(log_id(3, index)))
}

impl Leader {
    fn new(voters: u64) -> Self {
        let nodes: BTreeMap<_, _> = (1..=voters).map(|node| (node, Member::default())).collect();
        let membership = RaftMembership::new(vec![(1..=voters).collect()], nodes).expect("valid");
        let mut leader =
            Self { records: Acknowledgements::default(), membership, now: Instant::now() };
        assert!((2..=voters).all(|node| leader.counts(node, matched(20))));
        leader
    }

    fn counts(&mut self, node: u64, observation: Observation) -> bool {
        self.now += Duration::from_secs(1);
        let counts = self.records.observe(&recipient(node), observation, self.now, self.now);
        self.records.confirm(1, &self.membership, VOTE_TIMEOUT, self.now);
        counts
    }

    fn receipt(&self) -> Receipt {
        self.records.receipt(&recipient(2), Some(log_id(3, 22)))
    }
}

/// The reference enumerates the majorities that could have elected another leader.
#[test]
fn a_term_is_confirmed_exactly_if_every_majority_has_an_intact_supporter() {
    for voters in 3..=7u32 {
        // Bit 0 is the leader, and bit 1 the reverted member.
        for supporters in (0..1u32 << voters).filter(|set| set & 3 == 1) {
            let mut leader = Leader::new(voters.into());
            assert!(!leader.counts(2, Observation::Challenge(7)));
            let mut majorities = (0..1u32 << voters).filter(|set| set.count_ones() > voters / 2);
            for expected in
                [supporters.count_ones() == voters - 1, majorities.all(|set| set & supporters != 0)]
            {
                for bit in (2..voters).filter(|bit| supporters & (1 << bit) != 0) {
                    leader.counts(u64::from(bit) + 1, matched(20));
                }
                assert!(!leader.counts(2, Observation::Challenge(7)));
                assert_eq!(
                    leader.receipt().confirmed == Some(7),
                    expected,
                    "{supporters:b} of {voters}"
                );
                leader.now += VOTE_TIMEOUT;
            }
        }
    }
}

#[test]
fn a_conflict_with_an_acknowledged_entry_reveals_a_reversion() {
    let mut leader = Leader::new(3);
    assert!(
        leader.counts(2, Observation::Conflict(log_id(3, 21))),
        "it never acknowledged entry 21"
    );
    let before = leader.now;
    assert!(!leader.counts(2, Observation::Conflict(log_id(3, 20))));
    assert!(!leader.counts(2, matched(20)), "the term is not confirmed");
    assert!(leader.counts(3, matched(20)));
    assert!(
        !leader.records.observe(&recipient(2), matched(21), before, leader.now),
        "a delayed response"
    );
    assert!(leader.counts(2, matched(19)) && leader.records.reverted_since(3, 2).is_some());
    assert!(leader.counts(2, matched(20)) && leader.records.reverted_since(3, 2).is_none());
}

#[test]
fn a_new_member_inherits_no_acknowledgement_with_its_node_id() {
    let successor = Recipient { incarnation: "new".into(), ..recipient(2) };
    assert_eq!(Leader::new(3).records.receipt(&successor, None).acknowledged, None);
}

#[test]
fn a_confirmed_member_votes_as_if_it_had_its_lost_entries_and_votes() {
    let (rebuild, leader) = (Rebuild::default(), Leader::new(3));
    let start = |term, confirmed| StreamStart {
        term,
        receipt: Receipt { confirmed, ..leader.receipt() },
        committed: None,
    };
    let may_vote = |term, index| rebuild.may_vote(term, Some(log_id(3, index)));
    rebuild.detect(start(3, None), log_id(3, 20), None);
    let Err(Rejection::Unconfirmed { challenge }) = rebuild.confirm(start(3, None)) else {
        panic!("no challenge")
    };
    assert!(rebuild.confirm(start(3, Some(!challenge))).is_err());
    assert!(!may_vote(4, 22));
    assert!(rebuild.confirm(start(3, Some(challenge))).is_ok());
    assert_eq!([may_vote(4, 22), may_vote(4, 21), may_vote(3, 22)], [true, false, false]);
    assert!(rebuild.confirm(start(2, Some(challenge))).is_err(), "a deposed leader");
}
