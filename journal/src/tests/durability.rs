//! Members that lost acknowledged data cannot participate or overwrite committed entries.

use std::fs;
use std::path::Path;

use futures::{StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;

use crate::raft::network::{AppendReply, decode, encode, seal_append};
use crate::storage::store::{LogStore, RealDisk, TAIL, Tail};
use crate::testing::{Quorum, eventually};
use crate::types::fault::Fault;
use crate::types::gate::TermGate;
use crate::types::raft::{Payload, RaftEntry, TypeConfig, log_id};
use crate::{Identity, Journal, OpenError, Reader};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lost_its_tail_does_not_start() {
    let mut quorum = Quorum::form(3, |_| {}).await;
    quorum.commit(0..10).await;
    let (leader, _) = quorum.leader().await;
    let affected = leader % 3 + 1;
    quorum.stop(affected).await;
    let tail = quorum.dir(affected).join(TAIL);
    fs::remove_file(&tail).expect("removed");
    let error = quorum.start(affected).await.expect_err("rejected");
    assert!(matches!(error, OpenError::TailLost(_)), "{error}");
    assert!(error.to_string().contains("Replace this member"), "{error}");
    assert!(!tail.exists(), "no new tail was created");
    let error = Reader::open(quorum.dir(affected)).expect_err("not to be read");
    assert!(matches!(error, OpenError::TailLost(_)), "{error}");
    quorum.commit(10..20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_rejects_a_majority_that_lost_committed_entries() {
    let mut quorum = Quorum::form(3, |_| {}).await;
    quorum.commit(0..10).await;
    let (witness, _) = quorum.leader().await;
    let (rolled_back, stopped) = (witness % 3 + 1, (witness + 1) % 3 + 1);
    quorum.agree(0..10).await;
    quorum.stop(stopped).await;
    quorum.stop(rolled_back).await;
    let tail = quorum.dir(rolled_back).join(TAIL);
    let old = fs::read(&tail).expect("readable");
    let written = fs::read(tail.with_file_name("written")).expect("readable");
    quorum.start(rolled_back).await.expect("started");
    quorum.commit(10..20).await;
    quorum.agree(0..20).await;
    quorum.stop(witness).await;
    quorum.stop(rolled_back).await;
    let before = Reader::open(quorum.dir(witness)).expect("opened").verify().expect("intact");

    // Its directory is restored from an old copy.
    fs::write(&tail, old).expect("written");
    let error = quorum.start(rolled_back).await.expect_err("its tail alone is older");
    assert!(matches!(error, OpenError::OtherTail { .. }), "{error}");
    fs::write(tail.with_file_name("written"), written).expect("written");
    quorum.start(rolled_back).await.expect("its files are intact");
    quorum.start(stopped).await.expect("started");
    quorum.commit(100..105).await;
    quorum.start(witness).await.expect("started");
    let journal = quorum.nodes[&witness].journal.clone();
    eventually("the witness to refuse", || {
        journal.status().state.contains("a majority has lost").then_some(())
    })
    .await;
    drop(journal);
    quorum.stop(witness).await;
    let after = Reader::open(quorum.dir(witness)).expect("opened").verify().expect("intact");
    assert_eq!((after.entries, after.hash), (before.entries, before.hash), "it kept all it had");
}

/// Sends an empty append that follows the entry `at`, as the leader of a later term would.
async fn heartbeat(journal: &Journal, at: (u64, u64), hash: Option<Vec<u8>>) -> String {
    heartbeat_in(50, journal, at, hash).await
}

/// Sends an empty append in the given term.
async fn heartbeat_in(
    term: u64,
    journal: &Journal,
    at: (u64, u64),
    hash: Option<Vec<u8>>,
) -> String {
    let request = AppendEntriesRequest::<TypeConfig> {
        vote: openraft::Vote::new_committed(term, 2),
        prev_log_id: Some(log_id(at.0, at.1)),
        entries: vec![],
        leader_commit: None,
    };
    let body = encode(&request).expect("encoded").to_vec();
    let request = seal_append(&journal.identity(), hash, body).expect("sealed");
    let reply = journal.handle_append(Box::pin(stream::iter([Ok(request)]))).next().await;
    match decode(&reply.expect("a response").expect("a frame")).expect("a reply") {
        AppendReply::Err(reason) => reason,
        _ => "taken".into(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_append_that_conflicts_with_the_local_log_is_rejected() {
    let quorum = Quorum::form(1, |_| {}).await;
    quorum.commit(0..3).await;
    let journal = &quorum.nodes[&1].journal;
    let status = eventually("the commit", || {
        Some(journal.status()).filter(|status| status.committed == status.last_index)
    })
    .await;
    let (term, last, hash) = (status.term, status.last_index, status.hash.expect("a journal"));
    // A deposed leader may still send its entries, which does not indicate data loss.
    assert_eq!(heartbeat_in(0, journal, (0, last), None).await, "taken");
    let state = journal.status().state;
    assert!(!state.contains("lost"), "{state}");
    let rejection = heartbeat(journal, (term, last), Some(vec![7; 32])).await;
    assert!(rejection.contains("differ before entry"), "{rejection}");
    let rejection = heartbeat(journal, (40, last), Some(hash.0.to_vec())).await;
    assert!(rejection.contains("conflicts with a committed entry"), "{rejection}");
    let rejection = heartbeat(journal, (40, 1), None).await;
    assert!(rejection.contains("entry 1 conflicts with a committed entry"), "{rejection}");
    assert_eq!(heartbeat(journal, (term, last), Some(hash.0.to_vec())).await, "taken");
}

/// Creates a log with one entry for each of these terms.
async fn log(dir: &Path, terms: &[u64]) -> LogStore {
    Identity::load_or_create(dir).expect("a new identity");
    Tail::make(dir, &RealDisk).expect("a new tail");
    let log =
        LogStore::open(dir, 1 << 20, &RealDisk, (Fault::default(), TermGate::new()), None, None);
    let mut log = log.expect("a new log");
    for (index, term) in (0..).zip(terms) {
        let payload =
            openraft::EntryPayload::Normal(Payload::from(bytes::Bytes::from_static(b"x")));
        let entry = RaftEntry { log_id: log_id(*term, index), payload };
        let (sender, receiver) = TypeConfig::oneshot();
        log.append([entry], IOFlushed::signal(sender)).await.expect("queued");
        receiver.await.expect("completed").expect("written");
    }
    log
}

#[tokio::test]
async fn committed_entries_are_never_truncated() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut log = log(dir.path(), &[1, 1, 2, 2]).await;
    log.save_committed(Some(log_id(2, 2))).await.expect("saved");
    log.truncate_after(Some(log_id(1, 1))).await.expect_err("entry 2 is committed");
    log.truncate_after(None).await.expect_err("and so are those before it");
    assert_eq!(log.last().map(|last| last.index), Some(3), "nothing is gone");
    log.truncate_after(Some(log_id(2, 2))).await.expect("uncommitted entries can be truncated");
    assert_eq!(log.last().map(|last| last.index), Some(2));
}

/// redb rolls back to the previous write when it cannot read the newest, as after a crash.
#[tokio::test]
async fn the_loss_of_a_synced_write_is_detected() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let log = log(dir.path(), &[1, 1, 1]).await;
    let path = dir.path().join(TAIL);
    let original = fs::read(&path).expect("readable");
    let last = |bytes: &[u8]| {
        let opened = Tail::open_copy(&path, bytes);
        opened.map(|(_, state)| state.entries.map(|(_, last)| last.index))
    };
    let mut missed = Vec::new();
    for at in (0..original.len()).filter(|at| original[*at] != 0).step_by(11) {
        let mut bytes = original.clone();
        bytes[at] ^= 1;
        match last(&bytes) {
            Ok(last) => assert_eq!(last, Some(2), "byte {at}"),
            Err(error) if error.to_string().contains("was synced") => missed.push(bytes),
            Err(_) => {}
        }
    }
    let mut torn = missed.pop().expect("some byte is of the newest write alone");
    drop(log);
    fs::write(&path, &torn).expect("written");
    let error = Tail::open(dir.path(), &RealDisk).expect_err("it lacks what was acknowledged");
    assert!(error.to_string().contains("after entry 1, was synced"), "{error}");
    // Without the marker, this is indistinguishable from a power failure.
    torn[4080..4096].fill(0);
    assert_eq!(last(&torn).expect("as after a crash"), Some(1));
}

/// Checks the result of verifying a journal with these terms, in which `committed` (term, index) is committed.
async fn check(terms: &[u64], committed: (u64, u64), expected: Result<(), &str>) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut log = log(dir.path(), terms).await;
    log.save_committed(Some(log_id(committed.0, committed.1))).await.expect("saved");
    log.flush().await.expect("written");
    drop(log);
    let verified = Reader::open(dir.path()).expect("readable").verify();
    match (verified, expected) {
        (Ok(_), Ok(())) => {}
        (Err(error), Err(expected)) => {
            let text = crate::types::error::Report(&error).to_string();
            assert!(text.contains(expected), "{text}");
        }
        (verified, _) => panic!("{terms:?}, {committed:?}: {verified:?}"),
    }
}

#[tokio::test]
async fn a_journal_that_lacks_committed_entries_fails_verification() {
    check(&[1, 1, 2], (2, 2), Ok(())).await;
    check(&[1, 1, 2], (1, 1), Ok(())).await;
    check(&[1, 1, 2], (1, 5), Err("it ends at entry 2, but entry 5 was committed")).await;
    check(&[], (1, 5), Err("it has no entries, but entry 5 was committed")).await;
    check(&[1, 1, 2], (1, 2), Err("entry 2 has term 2, but was committed in term 1")).await;
    check(&[1, 3, 2], (1, 0), Err("entry 2 has term 2, but the previous entry has term 3")).await;
}
