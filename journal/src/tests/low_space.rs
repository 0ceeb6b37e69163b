//! Which journals prune when disk space is low. `tests/live` covers a disk that is really full.

use std::fs;

use crate::Config;
use crate::storage::space::AUTO_PRUNE;
use crate::testing::{Quorum, eventually, files};

fn always_low(config: &mut Config) {
    config.segment_bytes = 8_000;
    config.min_free_bytes = Some(u64::MAX);
    config.prune_on_low_space = (config.node == 3).then_some(true);
}

async fn add(quorum: &mut Quorum, node: u64) {
    let (member, (leader, _)) = (quorum.start_joiner(node).await, quorum.leader().await);
    quorum.nodes[&leader].journal.add(node, member).await.expect("added");
}

async fn pruned(quorum: &Quorum, node: u64) {
    let journal = &quorum.nodes[&node].journal;
    eventually("pruning", || (journal.status().first_index > 100).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_prunes_and_so_does_a_member_that_joins_it() {
    let mut quorum = Quorum::form(1, always_low).await;
    add(&mut quorum, 2).await;
    quorum.commit(0..200).await;
    for node in [1, 2] {
        pruned(&quorum, node).await;
        assert!(quorum.dir(node).join(AUTO_PRUNE).exists());
    }
    quorum.stop(2).await;
    quorum.start(2).await.expect("restarted");
    quorum.agree(0..200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_existing_cluster_prunes_only_where_the_operator_opts_in() {
    let mut quorum = Quorum::form(1, always_low).await;
    quorum.stop(1).await;
    fs::remove_file(quorum.dir(1).join(AUTO_PRUNE)).expect("as an earlier release left it");
    quorum.start(1).await.expect("restarted");
    add(&mut quorum, 2).await;
    add(&mut quorum, 3).await;
    quorum.commit(0..200).await;
    pruned(&quorum, 3).await;
    for node in [1, 2] {
        // The reserve appears one maintenance round after the first segment, so retention has run by then.
        eventually("the reserve", || files(quorum.dir(node), "reserve").pop()).await;
        assert_eq!(quorum.nodes[&node].journal.status().first_index, 0);
        assert!(!quorum.dir(node).join(AUTO_PRUNE).exists());
    }
}
