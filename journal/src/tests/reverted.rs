//! Members that boot from an older copy of their disk.

use std::fs;

use tempfile::TempDir;

use super::files::small;
use crate::raft::network::{Candidacy, PeerRequest, PeerResponse, decode, encode, seal};
use crate::testing::{Quorum, answered, eventually, files, propose};
use crate::types::raft::{Vote, log_id};
use crate::{Config, LagCause, Outcome, recover};

/// Copies the directory of `node`, which restarts for that.
async fn copy(quorum: &mut Quorum, node: u64) -> TempDir {
    quorum.stop(node).await;
    let copy = tempfile::tempdir().expect("a temporary directory");
    for file in files(quorum.dir(node), "") {
        fs::copy(&file, copy.path().join(file.file_name().expect("a name"))).expect("copied");
    }
    quorum.start(node).await.expect("restarted");
    copy
}

async fn revert(quorum: &mut Quorum, node: u64, copy: TempDir) {
    quorum.stop(node).await;
    quorum.start_in(node, copy).await.expect("the copy is intact");
}

async fn lead(quorum: &Quorum, node: u64) {
    while let (leader, _) = quorum.leader().await
        && leader != node
    {
        let _ = quorum.nodes[&leader].journal.transfer(node).await;
        tokio::task::yield_now().await;
    }
}

/// Returns a quorum that node 1 leads, and a copy of node 2 with the numbers up to 10.
async fn prepare(size: u64, change: fn(&mut Config)) -> (Quorum, TempDir) {
    let mut quorum = Quorum::form(size, change).await;
    lead(&quorum, 1).await;
    quorum.commit(0..10).await;
    quorum.agree(0..10).await;
    let old = copy(&mut quorum, 2).await;
    (quorum, old)
}

async fn wait_for_lag(quorum: &Quorum, expected: &[(u64, LagCause)]) {
    eventually(&format!("the lagging voters to be {expected:?}"), || {
        let lagging = quorum.nodes[&1].journal.lagging_voters();
        lagging
            .iter()
            .map(|voter| (voter.node, voter.cause))
            .eq(expected.iter().copied())
            .then_some(())
    })
    .await;
}

async fn wait_until_rebuilt(quorum: &Quorum, end: u64) {
    quorum.agree(0..end).await;
    eventually("the rebuild to end", || (!quorum.dir(2).join("reverted").exists()).then_some(()))
        .await;
    wait_for_lag(quorum, &[]).await;
}

/// Returns a quorum in which only node 1 has the numbers from 10 to 20: node 2 has lost them, and node 3 is down.
async fn with_one_intact_voter() -> Quorum {
    let (mut quorum, old) = prepare(3, |_| {}).await;
    quorum.stop(3).await;
    quorum.commit(10..20).await;
    revert(&mut quorum, 2, old).await;
    wait_for_lag(&quorum, &[(2, LagCause::Reverted), (3, LagCause::Unreachable)]).await;
    quorum
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_of_an_idle_quorum_is_rebuilt_from_the_log() {
    for size in [2, 3] {
        let (mut quorum, old) = prepare(size, |_| {}).await;
        quorum.commit(10..20).await;
        quorum.agree(0..20).await;
        revert(&mut quorum, 2, old).await;
        wait_until_rebuilt(&quorum, 20).await;
        quorum.stop(3).await;
        quorum.commit(20..30).await;
        lead(&quorum, 2).await;
        quorum.agree(0..30).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_is_rebuilt_from_a_snapshot_with_a_later_membership() {
    let (mut quorum, old) = prepare(3, |config| {
        small(config);
        config.retention.max_bytes = Some(1);
    })
    .await;
    let member = quorum.start_joiner(4).await;
    quorum.nodes[&1].journal.replace(3, 4, member).await.expect("replaced");
    quorum.stop(3).await;
    quorum.commit(10..500).await;
    quorum.agree(0..500).await;
    eventually("pruning", || (quorum.nodes[&1].journal.status().first_index > 50).then_some(()))
        .await;
    revert(&mut quorum, 2, old).await;
    wait_until_rebuilt(&quorum, 500).await;
    quorum.stop(1).await;
    quorum.commit(500..510).await;
    quorum.agree(0..510).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_leader_catches_up_with_its_successor() {
    let (mut quorum, old) = prepare(3, |_| {}).await;
    lead(&quorum, 2).await;
    quorum.commit(10..20).await;
    quorum.agree(0..20).await;
    revert(&mut quorum, 2, old).await;
    quorum.commit(20..30).await;
    wait_until_rebuilt(&quorum, 30).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reverted_member_does_not_vote_even_after_a_restart() {
    let mut quorum = with_one_intact_voter().await;
    quorum.stop(1).await;
    quorum.stop(2).await;
    for node in [2, 3] {
        quorum.start(node).await.expect("restarted");
    }
    let (journal, stale) = (&quorum.nodes[&2].journal, quorum.nodes[&3].journal.status());
    assert_eq!(journal.status().state, "rebuilding");
    assert!(journal.ready().await.expect_err("not ready").contains("reverted"));
    // No timer delays the vote in a leadership transfer.
    let last_log_id = Some(log_id(98, stale.last_index));
    let vote = Candidacy { vote: Vote::new(99, 3), last_log_id, leadership_transfer: true };
    let request =
        encode(&PeerRequest::Vote(vote)).and_then(|body| seal(&journal.identity(), body.into()));
    let response = decode(&journal.handle_ask(request.expect("encoded")).await);
    assert!(matches!(response, Ok(PeerResponse::Refused(cause)) if cause.contains("reverted")));
    quorum.start(1).await.expect("restarted");
    wait_until_rebuilt(&quorum, 20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deposed_leader_cannot_commit_with_a_member_that_lost_its_vote() {
    let (mut quorum, old) = prepare(3, |_| {}).await;
    quorum.stop(3).await;
    quorum.commit(10..20).await;
    quorum.start(3).await.expect("restarted");
    let (_, term) = quorum.leader().await;
    quorum.network.cut(1);
    let stale = propose(&quorum.nodes[&1].journal, term, 999);
    eventually("the lease to end", || (!quorum.nodes[&1].journal.lease().holds()).then_some(()))
        .await;
    while quorum.leader().await.0 == 1 {
        tokio::task::yield_now().await;
    }
    quorum.commit(20..30).await;
    quorum.stop(3).await;
    revert(&mut quorum, 2, old).await;
    quorum.network.heal();
    wait_for_lag(&quorum, &[(2, LagCause::Reverted), (3, LagCause::Unreachable)]).await;
    quorum.nodes[&1].journal.read_barrier().await.expect_err("no majority supports it");
    quorum.start(3).await.expect("restarted");
    wait_until_rebuilt(&quorum, 30).await;
    assert!(!matches!(answered(stale).await, Outcome::Committed { .. }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_change_makes_the_quorum_depend_on_a_lagging_voter() {
    let (quorum, _) = prepare(3, |_| {}).await;
    quorum.network.cut(2);
    let journal = &quorum.nodes[&1].journal;
    let rejections = tokio::join!(journal.remove(3), journal.remove(1), journal.transfer(2));
    for result in <[_; 3]>::from(rejections) {
        let error = result.expect_err("rejected").to_string();
        assert!(error.contains("node 2 is unreachable or behind"), "{error}");
    }
    quorum.commit(10..20).await;
    journal.remove(2).await.expect("the lagging voter itself can leave");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_the_only_voter_stops_when_it_meets_the_leader() {
    let mut quorum = Quorum::form(1, |_| {}).await;
    let old = copy(&mut quorum, 1).await;
    quorum.commit(0..10).await;
    for node in [2, 3] {
        let member = quorum.start_joiner(node).await;
        quorum.nodes[&1].journal.add(node, member).await.expect("added");
    }
    lead(&quorum, 2).await;
    quorum.network.cut(1);
    revert(&mut quorum, 1, old).await;
    eventually("its election", || quorum.nodes[&1].journal.lease().holds().then_some(())).await;
    quorum.network.heal();
    let reason = eventually("it to stop", || quorum.nodes[&1].journal.status().stopped).await;
    assert!(reason.contains("was the only voter"), "{reason}");
    quorum.stop(1).await;
    quorum.start(1).await.expect_err("it stays stopped");
    quorum.commit(10..20).await;
    quorum.agree(0..20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_record_prevents_the_start_and_a_recovery_deletes_it() {
    let mut quorum = with_one_intact_voter().await;
    quorum.stop(2).await;
    let path = quorum.dir(2).join("reverted");
    fs::write(&path, format!("1{}", fs::read_to_string(&path).expect("readable")))
        .expect("written");
    let error = quorum.start(2).await.expect_err("corrupt").to_string();
    assert!(error.contains("reverted is corrupt"), "{error}");
    recover(quorum.dir(2), "memory:2").expect("recovered");
    assert!(!path.exists());
}
