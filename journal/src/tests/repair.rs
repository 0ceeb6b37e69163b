//! Repair of corrupt entries from peers.

use std::fs;
use std::path::{Path, PathBuf};

use super::files::{count, numbers, small};
use crate::testing::{Quorum, eventually};
use crate::{Config, Reader};

/// Flips a bit in every entry or block of the file at `path`.
fn damage(path: &Path) {
    let mut bytes = fs::read(path).expect("readable");
    let is_head = |at: &usize| is_record(&bytes[*at..]) || bytes[*at..].starts_with(&ZSTD);
    let heads: Vec<usize> = (0..bytes.len()).filter(is_head).collect();
    assert!(!heads.is_empty(), "{} holds no entries", path.display());
    for at in heads {
        bytes[at + HEAD + 19] ^= 1;
    }
    fs::write(path, bytes).expect("written");
}

/// The magic number of a compressed block.
const ZSTD: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// Bytes of a record before its payload.
const HEAD: usize = 41;

/// Returns whether `bytes` starts with an encoded proposal: kind 1, a small term, the hash, a small number and zero
/// padding.
fn is_record(bytes: &[u8]) -> bool {
    let payload = bytes.get(HEAD..HEAD + 128);
    bytes[0] == 1
        && bytes.get(2..9) == Some(&[0; 7])
        && payload.is_some_and(|payload| payload[2..].iter().all(|byte| *byte == 0))
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    named(dir, "history-")
}

/// Lists the files whose names contain `part`, in order.
fn named(dir: &Path, part: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).expect("readable").map(|file| file.expect("readable").path());
    let mut named: Vec<_> = files.filter(|path| path.to_string_lossy().contains(part)).collect();
    named.sort();
    named
}

/// Forms three nodes with some history.
async fn quorum(change: fn(&mut Config)) -> Quorum {
    let quorum = Quorum::form(3, change).await;
    quorum.commit(0..500).await;
    quorum.agree(0..500).await;
    quorum
}

async fn check_restart(quorum: &mut Quorum, node: u64) {
    quorum.start(node).await.expect("repaired");
    quorum.commit(500..600).await;
    quorum.agree(0..600).await;
    quorum.stop(node).await;
    Reader::open(quorum.dir(node)).expect("opened").verify().expect("intact again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreadable_segment_is_repaired_at_startup() {
    let mut quorum = quorum(small).await;
    let dir = quorum.dir(2).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 3).then_some(())).await;
    // The members are read from it, because the membership entry is in the first segment.
    eventually("a snapshot", || (count(&dir, "snapshot-") > 0).then_some(())).await;
    quorum.stop(2).await;
    let segments = segments(&dir);
    fs::write(&segments[0], b"nonsense").expect("written");
    fs::write(&segments[2], b"").expect("written");
    check_restart(&mut quorum, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_tail_is_repaired_at_startup() {
    let mut quorum = quorum(|_| {}).await;
    quorum.stop(3).await;
    damage(&quorum.dir(3).join("tail.redb"));
    let read = Reader::open(quorum.dir(3)).expect("its pages are intact");
    read.verify().expect_err("its entries are not");
    check_restart(&mut quorum, 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_journal_repairs_on_request_and_on_read() {
    let mut quorum = quorum(small).await;
    let (leader, _) = quorum.leader().await;
    let behind = leader % 3 + 1;
    quorum.stop(behind).await;
    quorum.commit(500..2500).await;
    let dir = quorum.dir(leader).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 40).then_some(())).await;
    let segments = segments(&dir);
    damage(&segments[1]);
    let journal = quorum.nodes[&leader].journal.clone();
    // The background scrub may already have repaired it.
    journal.repair().await.expect("repaired");
    assert_eq!(journal.repair().await, Ok(0));
    // openraft has prepared one message for the stopped follower, with at most 1,024 entries after entry 502 that it
    // read before the corruption. This segment comes after them.
    damage(&segments[39]);
    quorum.start(behind).await.expect("its own files are intact");
    quorum.agree(0..2500).await;
    let repaired = journal.repair().await;
    // A different leader would have served the follower from its own files.
    if quorum.leader().await.0 == leader {
        assert_eq!(repaired, Ok(0), "reading it for the follower repaired it");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scrub_repairs_corruption_that_is_never_read() {
    let mut quorum = quorum(small).await;
    let dir = quorum.dir(2).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 3).then_some(())).await;
    eventually("a snapshot", || (count(&dir, "snapshot-") > 0).then_some(())).await;
    quorum.stop(2).await;
    damage(&segments(&dir)[1]);
    fs::write(named(&dir, ".snap").first().expect("a snapshot"), b"nonsense").expect("written");
    Reader::open(&dir).expect("its ends are intact").verify().expect_err("corrupt");
    quorum.start(2).await.expect("enough of it is intact");
    eventually("an intact journal", || Reader::open(&dir).ok()?.verify().ok()).await;
}

/// Returns a stopped single member with a snapshot of all its entries.
async fn alone() -> (Quorum, PathBuf) {
    let mut quorum = Quorum::form(1, small).await;
    quorum.commit(0..500).await;
    let dir = quorum.dir(1).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 6).then_some(())).await;
    quorum.nodes[&1].journal.take_snapshot().await.expect("a snapshot");
    quorum.stop(1).await;
    (quorum, dir)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_peers_and_snapshots_the_error_names_the_corrupt_file() {
    let (mut quorum, dir) = alone().await;
    for path in named(&dir, ".snap") {
        fs::remove_file(path).expect("removed");
    }
    let segment = segments(&dir).swap_remove(1);
    fs::write(&segment, b"nonsense").expect("written");
    let error = quorum.start(1).await.expect_err("corrupt").to_string();
    assert!(error.contains(&segment.to_string_lossy().to_string()), "{error}");
    assert!(error.contains("no other member is known"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_peers_a_journal_continues_without_its_lost_history() {
    let (mut quorum, dir) = alone().await;
    let all = segments(&dir);
    let (lost, good) = (&all[1], fs::read(&all[1]).expect("readable"));
    let damages: [fn(&Path); 3] = [
        |path| damage(path),
        |path| fs::write(path, b"nonsense").expect("written"),
        |path| fs::remove_file(path).expect("removed"),
    ];
    let mut end = 500;
    for damage in damages {
        damage(lost);
        // This excludes a snapshot that was being written.
        let snapshots = || crate::testing::files(&dir, "snapshot-").len();
        let old = snapshots();
        quorum.start(1).await.expect("what is newer is intact");
        quorum.commit(end..end + 300).await;
        end += 300;
        quorum.agree(0..end).await;
        eventually("segments", || (count(&dir, "history-") > all.len() + 3).then_some(())).await;
        quorum.stop(1).await;
        assert!(snapshots() >= old.min(2), "snapshots stay");
        assert!(all.iter().all(|path| path == lost || path.exists()), "what is left is kept");
        fs::write(lost, &good).expect("written");
        // Nothing else was lost.
        let reader = Reader::open(&dir).expect("intact again");
        reader.verify().expect("intact again");
        assert_eq!(numbers(&reader), (0..end).collect::<Vec<_>>());
    }
    quorum.start(1).await.expect("it is intact");
    assert_eq!(quorum.nodes[&1].journal.status().first_index, 0);
}
