//! The members of an old quorum stop when they meet the quorum that a recovery created.

use std::fs;

use crate::testing::{Quorum, eventually};
use crate::{Leadership, recover};

/// Recovers node 1 of three as node 4, at the old address of node 1. The others are stopped.
async fn recovered() -> (Quorum, u64) {
    let mut quorum = Quorum::form(3, |_| {}).await;
    quorum.commit(0..10).await;
    quorum.agree(0..10).await;
    for node in 1..=3 {
        quorum.stop(node).await;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::rename(quorum.dir(1), dir.path()).expect("moved");
    let recovery = recover(dir.path(), "memory:1").expect("recovered");
    quorum.start_in(4, dir).await.expect("started");
    quorum.commit(10..20).await;
    quorum.network.connect(1, quorum.nodes[&4].journal.clone());
    (quorum, recovery.term)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_majority_stops_and_does_not_start_again() {
    let (mut quorum, _) = recovered().await;
    for node in [2, 3] {
        quorum.start(node).await.expect("it has not met the new quorum yet");
    }
    for node in [2, 3] {
        let journal = quorum.nodes[&node].journal.clone();
        let reason =
            eventually("the old member to stop", || match &*journal.leadership().borrow() {
                Leadership::Stopped(reason) => Some(reason.clone()),
                _ => None,
            });
        assert!(reason.await.contains("superseded: the master at memory:1"));
        assert_eq!(journal.clock().now(std::time::UNIX_EPOCH), None, "it never could have led");
        drop(journal);
        quorum.stop(node).await;
        let error = quorum.start(node).await.expect_err("superseded").to_string();
        assert!(error.contains("--join"), "{error}");
    }
    quorum.commit(20..30).await;
    quorum.agree(0..30).await;
    recover(quorum.dir(2), "memory:2").expect("an operator can still choose this member");
    assert!(!quorum.dir(2).join("superseded").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_joins_a_recovered_quorum_inherits_the_recovery_term() {
    let (mut quorum, term) = recovered().await;
    assert_eq!(quorum.nodes[&4].journal.recovery_term(), term);
    let member = quorum.start_joiner(5).await;
    quorum.nodes[&4].journal.add(5, member).await.expect("added");
    eventually("the term to be saved", || quorum.dir(5).join("recovery").exists().then_some(()))
        .await;
    quorum.stop(4).await;
    quorum.stop(5).await;
    quorum.start(5).await.expect("restarted");
    assert_eq!(quorum.nodes[&5].journal.recovery_term(), term);
}
