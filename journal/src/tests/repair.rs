//! Repair of corrupt entries from peers.

use std::fs;
use std::path::{Path, PathBuf};

use super::files::{count, numbers, small};
use crate::testing::{Quorum, eventually};
use crate::{Config, Reader};

/// Flips a bit in every entry, or block of them, that lies in the file at `path`.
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

/// What a packed block begins with.
const ZSTD: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// Bytes of a record before its payload.
const HEAD: usize = 41;

/// Whether a record of a proposal starts here: its kind, which is 1, its term, a small number, the
/// hash, another small number, and the zeros that it is padded with.
fn is_record(bytes: &[u8]) -> bool {
    let payload = bytes.get(HEAD..HEAD + 128);
    bytes[0] == 1
        && bytes.get(2..9) == Some(&[0; 7])
        && payload.is_some_and(|payload| payload[2..].iter().all(|byte| *byte == 0))
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    named(dir, "history-")
}

/// Files with this in their names, in order.
fn named(dir: &Path, part: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).expect("readable").map(|file| file.expect("readable").path());
    let mut named: Vec<_> = files.filter(|path| path.to_string_lossy().contains(part)).collect();
    named.sort();
    named
}

/// Three nodes with some history.
async fn quorum(change: fn(&mut Config)) -> Quorum {
    let quorum = Quorum::form(3, change).await;
    quorum.commit(0..500).await;
    quorum.agree(0..500).await;
    quorum
}

async fn check_restart(quorum: &mut Quorum, node: u64) {
    quorum.start(node).await.expect("mended");
    quorum.commit(500..600).await;
    quorum.agree(0..600).await;
    quorum.stop(node).await;
    Reader::open(quorum.dir(node)).expect("opened").verify().expect("whole again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_segment_that_cannot_be_opened_is_mended_on_start() {
    let mut quorum = quorum(small).await;
    let dir = quorum.dir(2).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 3).then_some(())).await;
    // the members are looked up in it, since the entry that names them is in the first segment
    eventually("a snapshot", || (count(&dir, "snapshot-") > 0).then_some(())).await;
    quorum.stop(2).await;
    let segments = segments(&dir);
    fs::write(&segments[0], b"nonsense").expect("written");
    fs::write(&segments[2], b"").expect("written");
    check_restart(&mut quorum, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_tail_is_mended_on_start() {
    let mut quorum = quorum(|_| {}).await;
    quorum.stop(3).await;
    damage(&quorum.dir(3).join("tail.redb"));
    let read = Reader::open(quorum.dir(3)).expect("its pages are whole");
    read.verify().expect_err("its entries are not");
    check_restart(&mut quorum, 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_journal_mends_when_told_and_when_it_reads() {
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
    // it may have been found already by the journal itself
    journal.repair().await.expect("mended");
    assert_eq!(journal.repair().await, Ok(0));
    // openraft has one message for the absent follower ready, of entries it read before the damage
    // was done: at most 1,024 after entry 502. This segment lies behind them
    damage(&segments[39]);
    quorum.start(behind).await.expect("its own files are whole");
    quorum.agree(0..2500).await;
    let mended = journal.repair().await;
    // another leader has read its own files for the follower, and proves nothing
    if quorum.leader().await.0 == leader {
        assert_eq!(mended, Ok(0), "reading it for the follower has mended it");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_that_nobody_reads_is_found_and_mended() {
    let mut quorum = quorum(small).await;
    let dir = quorum.dir(2).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 3).then_some(())).await;
    eventually("a snapshot", || (count(&dir, "snapshot-") > 0).then_some(())).await;
    quorum.stop(2).await;
    damage(&segments(&dir)[1]);
    fs::write(named(&dir, ".snap").first().expect("a snapshot"), b"nonsense").expect("written");
    Reader::open(&dir).expect("its ends are whole").verify().expect_err("damaged");
    quorum.start(2).await.expect("enough of it is whole");
    eventually("a whole journal", || Reader::open(&dir).ok()?.verify().ok()).await;
}

/// A node of its own that has stopped, with a snapshot of all it has.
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
async fn without_peers_and_snapshots_the_damage_is_named() {
    let (mut quorum, dir) = alone().await;
    for path in named(&dir, ".snap") {
        fs::remove_file(path).expect("removed");
    }
    let segment = segments(&dir).swap_remove(1);
    fs::write(&segment, b"nonsense").expect("written");
    let error = quorum.start(1).await.expect_err("damaged").to_string();
    assert!(error.contains(&segment.to_string_lossy().to_string()), "{error}");
    assert!(error.contains("no other member is known"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_peers_a_journal_goes_on_without_its_past() {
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
        // not one that was being written
        let snapshots = || crate::testing::files(&dir, "snapshot-").len();
        let old = snapshots();
        quorum.start(1).await.expect("what is newer is whole");
        quorum.commit(end..end + 300).await;
        end += 300;
        quorum.agree(0..end).await;
        eventually("segments", || (count(&dir, "history-") > all.len() + 3).then_some(())).await;
        quorum.stop(1).await;
        assert!(snapshots() >= old.min(2), "snapshots stay");
        assert!(all.iter().all(|path| path == lost || path.exists()), "what is left is kept");
        fs::write(lost, &good).expect("written");
        // and nothing was lost besides
        let reader = Reader::open(&dir).expect("whole again");
        reader.verify().expect("whole again");
        assert_eq!(numbers(&reader), (0..end).collect::<Vec<_>>());
    }
    quorum.start(1).await.expect("it is whole");
    assert_eq!(quorum.nodes[&1].journal.status().first_index, 0);
}
