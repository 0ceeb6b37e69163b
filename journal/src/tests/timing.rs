//! Fast failover, the safety of reads across it, and readiness. `tests/live` covers real latency.

use std::time::{Duration, Instant};

use futures::FutureExt;

use crate::testing::{Quorum, eventually};
use crate::{Config, Journal, Leadership};

/// Leaves the probe as the only way to start an election within a test.
fn long_timeout(config: &mut Config) {
    config.election_ms = (600_000, 800_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_exits_is_replaced_before_the_election_timeout() {
    let mut quorum = Quorum::form(5, long_timeout).await;
    for round in 0..2 {
        quorum.commit([round]).await;
        quorum.stop(quorum.leader().await.0).await;
    }
    quorum.commit([2]).await;
    quorum.agree(0..3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_exits_is_replaced_before_a_heartbeat_is_missed() {
    let mut quorum = Quorum::form(3, |config| {
        long_timeout(config);
        config.heartbeat_ms = 100_000;
    })
    .await;
    quorum.commit([0]).await;
    let leader = watched_leader(&quorum).await;
    quorum.stop(leader).await;
    quorum.commit([1]).await;
    quorum.agree(0..2).await;
}

/// Waits until both other members of three watch the leader, and returns its node ID.
async fn watched_leader(quorum: &Quorum) -> u64 {
    let (leader, _) = quorum.leader().await;
    let pace = quorum.nodes[&leader].journal.run().expect("it runs").server.pace;
    let followers = || (1..=3).filter(|node| *node != leader);
    eventually("the watches", || pace.is_watched_by(followers()).then_some(())).await;
    leader
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_are_rare_only_while_all_members_watch_and_no_read_needs_the_lease() {
    // At the idle interval, this many heartbeats would outlast the deadline of `eventually`.
    const MANY: u64 = 200;
    let mut quorum = Quorum::form(3, |config| {
        long_timeout(config);
        config.heartbeat_ms = 2;
    })
    .await;
    quorum.commit([0]).await;
    let leader = watched_leader(&quorum).await;
    let (network, journal) = (quorum.network.clone(), quorum.nodes[&leader].journal.clone());
    let sent = |since: u64, count: u64| (network.append_streams() >= since + count).then_some(());

    // A slow machine only lengthens this time.
    let (began, before) = (Instant::now(), network.append_streams());
    eventually("six rounds", || sent(before, 12)).await;
    assert!(began.elapsed() >= Duration::from_millis(500));

    // Reads that find the lease expired would cause a round only every 180 ms.
    let before = network.append_streams();
    eventually("heartbeats for reads", || {
        let _ = journal.read_barrier().now_or_never();
        sent(before, 4 * MANY)
    })
    .await;

    quorum.stop(leader % 3 + 1).await;
    let before = network.append_streams();
    eventually("heartbeats without a watch", || sent(before, 2 * MANY)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_behind_a_rejecting_firewall_serves_no_read_once_it_has_a_successor() {
    let quorum = Quorum::form(3, long_timeout).await;
    quorum.commit([0]).await;
    let (old, old_term) = quorum.leader().await;
    let deposed = &quorum.nodes[&old].journal;
    deposed.read_barrier().await.expect("it leads");
    quorum.network.cut(old);
    let leads = |it: &Journal| matches!(*it.leadership().borrow(), Leadership::Leader { term } if term > old_term);
    let successor =
        eventually("a successor", || quorum.nodes.values().find(|it| leads(&it.journal))).await;
    assert!(deposed.lease().holds(), "it has not noticed");
    assert_eq!(deposed.read_barrier().now_or_never(), None);
    eventually("an unreachable peer", || successor.journal.unreachable_for(old)).await;
    quorum.network.heal();
    deposed.read_barrier().await.expect_err("it was deposed");
    eventually("a reachable peer", || {
        successor.journal.unreachable_for(old).is_none().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_is_not_ready_while_its_leader_lacks_a_majority() {
    let mut quorum = Quorum::form(5, long_timeout).await;
    quorum.commit([0]).await;
    let (leader, _) = quorum.leader().await;
    let others: Vec<u64> = (1..=5).filter(|node| *node != leader).collect();
    let follower = quorum.nodes[&others[0]].journal.clone();
    let follows = || matches!(*follower.leadership().borrow(), Leadership::Follower { .. });
    eventually("a follower", || follows().then_some(())).await;
    assert_eq!(follower.ready().await, Ok(()));
    for node in &others[1..] {
        quorum.stop(*node).await;
    }
    // Outlast the cached result.
    tokio::time::sleep(Duration::from_millis(150)).await;
    assert!(follower.ready().await.expect_err("not ready").contains("no majority"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_hangs_is_not_ready_and_can_transfer_leadership() {
    let quorum = Quorum::form(3, |_| {}).await;
    quorum.commit([0]).await;
    let (frozen, _) = quorum.leader().await;
    let (node, next) = (&quorum.nodes[&frozen], frozen % 3 + 1);
    node.disk.freeze();
    quorum.commit([1]).await;
    let cause = loop {
        match node.journal.ready().await {
            Ok(()) => tokio::time::sleep(Duration::from_millis(50)).await,
            Err(cause) => break cause,
        }
    };
    assert!(cause.contains("disk has not completed a write"), "{cause}");
    node.journal.transfer(next).await.expect("transferred");
    let follows = || matches!(*node.journal.leadership().borrow(), Leadership::Follower { .. });
    eventually("the old leader to follow", || follows().then_some(())).await;
    quorum.commit([2]).await;
    node.disk.heal();
    quorum.agree(0..3).await;
}
