//! Pins the bytes of every peer message, and of the openraft types that the journal stores. Members of different
//! releases exchange them, so a line of `golden.txt` never changes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendError, TransferLeaderError,
    TransferLeaderRequest, VoteResponse,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::message::{
    AppendReply, Candidacy, Envelope, PeerRequest, PeerResponse, SnapshotResult, SnapshotStart,
    decode, encode,
};
use crate::raft::rebuild::{Acknowledgements, Observation, Recipient};
use crate::runtime;
use crate::storage::snapshot::Header;
use crate::types::chain::Hash;
use crate::types::entry::Entry;
use crate::types::format::Mark;
use crate::types::member::Member;
use crate::types::raft::{RaftEntry, RaftMembership, StoredMembership, TypeConfig, Vote, log_id};

/// Checks `bytes` against the line with this name.
fn check_bytes(name: &str, bytes: &[u8]) {
    let mut line = format!("{name} ");
    for byte in bytes {
        write!(line, "{byte:02x}").expect("a string accepts text");
    }
    assert!(include_str!("golden.txt").lines().any(|known| known == line), "{line}");
}

/// Checks the encoding of `message`, and that decoding it loses nothing.
fn check<T: Serialize + DeserializeOwned>(name: &str, message: &T) {
    let bytes = encode(message).expect("encoded");
    check_bytes(name, &bytes);
    assert_eq!(encode(&decode::<T>(&bytes).expect(name)).expect("encoded"), bytes, "{name}");
}

fn leader() -> Vote {
    Vote::new_committed(3, 1)
}

/// Returns a joint membership with a learner.
fn membership() -> RaftMembership {
    let member = |node| Member { address: format!("m:{node}"), incarnation: format!("i{node}") };
    let nodes: BTreeMap<_, _> = (1..=4).map(|node| (node, member(node))).collect();
    RaftMembership::new(vec![BTreeSet::from([1, 2]), BTreeSet::from([1, 3])], nodes).expect("valid")
}

#[test]
fn requests_keep_their_encoding() {
    let last_log_id = Some(log_id(3, 20));
    let vote =
        |leadership_transfer| Candidacy { vote: Vote::new(4, 2), last_log_id, leadership_transfer };
    check("vote", &PeerRequest::Vote(vote(false)));
    check("vote-after-transfer", &PeerRequest::Vote(vote(true)));
    check("pre-vote", &PeerRequest::PreVote(vote(false)));
    check("probe", &PeerRequest::PreVote(crate::raft::election::probe()));
    check("transfer", &PeerRequest::Transfer(TransferLeaderRequest::new(leader(), 2, last_log_id)));
    check("entries", &PeerRequest::Entries { start: 5, end: 9 });
    check("ready", &PeerRequest::Ready);
    check("check", &PeerRequest::Check);
    check("watch", &PeerRequest::Watch { follower: 2, leader: leader() });
    check("snapshot", &SnapshotStart { vote: leader() });
}

#[test]
fn responses_keep_their_encoding() {
    let (old, new) = (Some(log_id(3, 19)), Some(log_id(3, 20)));
    let transfer = |error| PeerResponse::Transfer(Err(error));
    check("voted", &PeerResponse::Vote(VoteResponse::new(Vote::new(4, 2), new, true)));
    check("transferred", &PeerResponse::Transfer(Ok(())));
    check(
        "transfer-vote-changed",
        &transfer(TransferLeaderError::VoteChanged { expected: leader(), actual: Vote::new(4, 2) }),
    );
    check(
        "transfer-not-flushed",
        &transfer(TransferLeaderError::LogNotFlushed { expected: new, actual: old }),
    );
    check("entries-read", &PeerResponse::Entries(vec![(5, b"record".to_vec().into())]));
    check("is-ready", &PeerResponse::Ready(Ok(())));
    check("not-ready", &PeerResponse::Ready(Err("full".into())));
    let fingerprint = Some("print".into());
    check("checked", &PeerResponse::Check { node: 2, time_us: 7, agreed_us: Some(8), fingerprint });
    check("refused", &PeerResponse::Refused("stopped".into()));
    check("leads", &PeerResponse::Leads(true));
    check::<SnapshotResult>("snapshot-installed", &Ok(SnapshotResponse::new(leader())));
    check::<SnapshotResult>("snapshot-rejected", &Err("busy".into()));
}

#[test]
fn append_streams_keep_their_encoding() {
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(Bytes::from_static(b"batch").into()),
        EntryPayload::Membership(membership()),
    ];
    let entry = |(index, payload)| RaftEntry { log_id: log_id(3, index), payload };
    let append = AppendEntriesRequest::<TypeConfig> {
        vote: leader(),
        prev_log_id: Some(log_id(2, 20)),
        entries: (21..).zip(payloads).map(entry).collect(),
        leader_commit: Some(log_id(2, 19)),
    };
    check("append", &append);
    check("matched", &AppendReply::Ok(Ok(Some(log_id(3, 23)))));
    check("matched-nothing", &AppendReply::Ok(Ok(None)));
    check("conflict", &AppendReply::Ok(Err(StreamAppendError::Conflict(log_id(2, 20)))));
    check("higher-vote", &AppendReply::Ok(Err(StreamAppendError::HigherVote(Vote::new(4, 2)))));
    check("append-rejected", &AppendReply::Err("full".into()));
    check("reverted", &AppendReply::Reverted(7));
}

#[test]
fn envelopes_keep_their_encoding() {
    let (records, now) = (Acknowledgements::default(), runtime::now());
    let recipient = Recipient { term: 3, node: 2, incarnation: "i2".into() };
    records.observe(&recipient, Observation::Matched(Some(log_id(3, 20))), now, now);
    let envelope = |hash, receipt| Envelope {
        cluster_id: "ours".into(),
        node: 2,
        incarnation: "i2".into(),
        hash,
        auto_prune: true,
        recovery_term: 2,
        receipt,
        body: b"body".to_vec(),
    };
    let receipt = records.receipt(&recipient, Some(log_id(3, 22)));
    check("envelope", &envelope(None, None));
    check("envelope-with-receipt", &envelope(Some(vec![7; 32]), Some(receipt)));
}

#[test]
fn stored_forms_keep_their_encoding() {
    check("stored-vote", &leader());
    check("stored-candidate-vote", &Vote::new(4, 2));

    let raft = RaftEntry { log_id: log_id(3, 23), payload: EntryPayload::Membership(membership()) };
    let entry = Entry::chain(&Hash::START, &raft);
    check_bytes("stored-membership-entry", &entry.encode());
    assert_eq!(entry.to_raft(), Ok(raft));

    for (name, membership) in [
        ("stored-snapshot-header", StoredMembership::new(Some(log_id(3, 23)), membership())),
        ("stored-snapshot-header-without-members", StoredMembership::default()),
    ] {
        let mark = Mark { index: 30, term: 3, hash: Hash([7; 32]) };
        let header = Header { mark, packed: true, membership };
        let bytes = header.encode().expect("encoded");
        check_bytes(name, &bytes);
        assert_eq!(Header::read(&mut bytes.as_slice()).expect(name), header);
    }
}
