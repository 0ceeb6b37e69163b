//! A journal with missing or foreign files does not start and deletes nothing.

use std::fs;
use std::path::{Path, PathBuf};

use super::files::{numbers, small};
use crate::storage::history;
use crate::storage::history::{Segment, range_in_name};
use crate::storage::store::TAIL;
use crate::storage::store::copy_tail;
use crate::testing::{Quorum, damage, eventually, files};
use crate::{OpenError, Reader};

/// Commits 0 to 300 and takes snapshots. The last entry is so large that the whole tail is closed.
async fn close_all(quorum: &Quorum) {
    quorum.commit(0..300).await;
    let (leader, term) = quorum.leader().await;
    let mut payload = 300u64.to_le_bytes().to_vec();
    payload.resize(16 << 10, 0);
    quorum.nodes[&leader].journal.propose(term, payload.into(), |_| ());
    quorum.agree(0..=300).await;
    for (id, node) in &quorum.nodes {
        node.journal.take_snapshot().await.expect("a snapshot");
        let dir = quorum.dir(*id);
        let is_empty = || copy_tail(dir).ok().filter(|(_, state)| state.entries.is_none());
        eventually("an empty tail", is_empty).await;
    }
}

fn newest_segment(dir: &Path) -> PathBuf {
    files(dir, "history-").pop().expect("segments")
}

/// Checks that the journal is intact and holds all numbers before `end`.
fn check_intact(dir: &Path, end: u64) {
    let reader = Reader::open(dir).expect("opened");
    reader.verify().expect("intact");
    assert_eq!(numbers(&reader), (0..end).collect::<Vec<_>>());
}

/// Checks that a single member whose newest segment is `lost` continues from a later snapshot, and is complete again
/// when the segment is restored.
async fn check_continues(later: u64, lost: impl Fn(&Path)) {
    let mut quorum = Quorum::form(1, small).await;
    close_all(&quorum).await;
    quorum.commit(301..301 + later).await;
    quorum.nodes[&1].journal.take_snapshot().await.expect("a snapshot");
    quorum.stop(1).await;
    let dir = quorum.dir(1).to_path_buf();
    let newest = newest_segment(&dir);
    let bytes = fs::read(&newest).expect("readable");
    lost(&newest);
    let left = files(&dir, "history-");
    let mut next = 301 + later;
    // By the second run it has closed later segments.
    for more in [300, 300, 1] {
        quorum.start(1).await.expect("nothing that counts is missing");
        quorum.commit(next..next + more).await;
        next += more;
        let first = quorum.nodes[&1].journal.status().first_index;
        let live = Reader::open_since(&dir, first).expect("the retained history");
        let held = numbers(&live);
        assert_eq!((live.bounds().first, held.last()), (first, Some(&(next - 1))));
        assert!(held.is_sorted_by_key(|it| *it) && held.len() >= more as usize);
        if more == 1 {
            // Each run can be shorter than one maintenance interval.
            let closed = || (files(&dir, "history-").len() > left.len() + 1).then_some(());
            eventually("new segments", closed).await;
        }
        quorum.stop(1).await;
    }
    let now = files(&dir, "history-");
    assert!(left.iter().all(|it| now.contains(it)), "nothing is gone");
    assert!(now.len() > left.len() + 1, "it closes what is new");
    fs::write(&newest, bytes).expect("written");
    check_intact(&dir, next);
    quorum.start(1).await.expect("it is intact again");
    quorum.agree(0..next).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_continues_from_a_snapshot_without_its_newest_segment() {
    let remove = |path: &Path| fs::remove_file(path).expect("removed");
    check_continues(0, remove).await;
    check_continues(10, remove).await;
    check_continues(10, |path| fs::write(path, "nonsense").expect("written")).await;
}

/// An attempt to close a segment failed after it had created the file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leftover_of_a_failed_close_is_deleted_by_the_next() {
    let mut quorum = Quorum::form(1, small).await;
    close_all(&quorum).await;
    let dir = quorum.dir(1).to_path_buf();
    let (_, last) = range_in_name(&newest_segment(&dir)).expect("a range");
    let left = history::path(&dir, last + 1, last + 1);
    fs::write(&left, "nonsense").expect("written");
    quorum.commit(301..600).await;
    eventually("it to go", || (!left.exists()).then_some(())).await;
    quorum.stop(1).await;
    check_intact(&dir, 600);
    quorum.start(1).await.expect("nothing is wrong");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_does_not_start_without_entries_that_no_snapshot_covers() {
    let mut quorum = Quorum::form(1, small).await;
    close_all(&quorum).await;
    quorum.stop(1).await;
    let dir = quorum.dir(1).to_path_buf();
    let newest = newest_segment(&dir);
    let bytes = fs::read(&newest).expect("readable");
    fs::remove_file(&newest).expect("removed");
    let snapshot = files(&dir, "snapshot-").pop().expect("a snapshot");
    fs::remove_file(snapshot).expect("removed");
    let left = files(&dir, "history-");
    let error = quorum.start(1).await.expect_err("it lacks what was committed").to_string();
    assert!(error.starts_with(&format!("{} is missing", newest.display())), "{error}");
    assert_eq!(files(&dir, "history-"), left, "nothing else is gone");
    let error =
        Reader::open(&dir).expect("the rest can be read").verify().expect_err("it ends early");
    assert!(error.to_string().contains("was committed"), "{error}");
    fs::write(&newest, bytes).expect("written");
    check_intact(&dir, 301);
    quorum.start(1).await.expect("it is intact again");
    quorum.agree(0..=300).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_segment_is_fetched_from_peers() {
    let mut quorum = Quorum::form(3, small).await;
    close_all(&quorum).await;
    let affected = quorum.leader().await.0 % 3 + 1;
    quorum.stop(affected).await;
    let dir = quorum.dir(affected).to_path_buf();
    fs::remove_file(newest_segment(&dir)).expect("removed");
    fs::remove_file(&files(&dir, "history-")[1]).expect("removed");
    quorum.start(affected).await.expect("the others have them");
    quorum.agree(0..=300).await;
    quorum.stop(affected).await;
    check_intact(&dir, 301);
}

/// The peers have all entries, so any combination of local losses is repaired.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adjacent_lost_and_corrupt_segments_are_repaired() {
    let mut quorum = Quorum::form(3, small).await;
    close_all(&quorum).await;
    for (lost, damaged) in [(1..2, 2..3), (2..3, 1..2), (0..2, 2..4), (2..4, 0..2)] {
        quorum.stop(1).await;
        let dir = quorum.dir(1).to_path_buf();
        let segments = files(&dir, "history-");
        for path in &segments[lost] {
            fs::remove_file(path).expect("removed");
        }
        for path in &segments[damaged] {
            fs::write(path, "nonsense").expect("written");
        }
        quorum.start(1).await.expect("the others have them");
        quorum.agree(0..=300).await;
    }
    quorum.stop(1).await;
    check_intact(quorum.dir(1), 301);
}

/// Files are restored in a corrupt state after their entries were fetched from peers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_segment_is_rebuilt_from_overlapping_local_segments() {
    let mut quorum = Quorum::form(3, small).await;
    close_all(&quorum).await;
    quorum.stop(1).await;
    let dir = quorum.dir(1).to_path_buf();
    let lost = files(&dir, "history-")[1..3].to_vec();
    for path in &lost {
        fs::remove_file(path).expect("removed");
    }
    quorum.start(1).await.expect("the others have them");
    for node in [1, 2, 3] {
        quorum.stop(node).await;
    }
    for path in &lost {
        fs::write(path, "nonsense").expect("written");
    }
    quorum.start(1).await.expect("no peer is needed");
    quorum.stop(1).await;
    check_intact(&dir, 301);
    damage(&lost[0]);
    quorum.start(1).await.expect("its metadata is intact");
    assert_eq!(quorum.nodes[&1].journal.repair().await, Ok(1), "only the repair reads it");
    quorum.stop(1).await;
    check_intact(&dir, 301);
}

/// Neither journal can open, because neither has all segments.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_lack_different_segments_repair_each_other() {
    let mut quorum = Quorum::form(3, small).await;
    close_all(&quorum).await;
    for node in [1, 2, 3] {
        quorum.stop(node).await;
    }
    for (node, lost) in [(1, 1), (2, 3)] {
        for path in files(quorum.dir(node), "snapshot-") {
            fs::remove_file(path).expect("removed");
        }
        fs::remove_file(&files(quorum.dir(node), "history-")[lost]).expect("removed");
    }
    quorum.network.lend(2, quorum.dir(2));
    for node in [1, 2] {
        quorum.start(node).await.expect("the other has it");
    }
    quorum.agree(0..=300).await;
    for node in [1, 2] {
        quorum.stop(node).await;
        check_intact(quorum.dir(node), 301);
    }
}

/// A flipped bit in a segment's metadata makes the next segment look foreign.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_segment_with_corrupt_metadata_is_rebuilt() {
    let mut quorum = Quorum::form(3, small).await;
    close_all(&quorum).await;
    quorum.stop(1).await;
    let dir = quorum.dir(1).to_path_buf();
    let segments = files(&dir, "history-");
    for path in [&segments[1], &newest_segment(&dir)] {
        let last = Segment::open(path).expect("intact").last.hash.0;
        let bytes = fs::read(path).expect("readable");
        let marks = bytes.windows(last.len()).enumerate().filter(|(_, it)| *it == last);
        for (at, _) in marks {
            let mut bad = bytes.clone();
            bad[at] ^= 1;
            fs::write(path, bad).expect("written");
        }
    }
    quorum.start(1).await.expect("the others have them");
    quorum.stop(1).await;
    check_intact(&dir, 301);
}

/// The fetched entries are then in one file, and again in the two restored files.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_segments_may_overlap_fetched_ones() {
    let mut quorum = Quorum::form(3, small).await;
    close_all(&quorum).await;
    quorum.stop(1).await;
    let dir = quorum.dir(1).to_path_buf();
    let lost = files(&dir, "history-").into_iter().skip(1).take(2);
    let lost: Vec<_> = lost.map(|path| (fs::read(&path).expect("readable"), path)).collect();
    for (_, path) in &lost {
        fs::remove_file(path).expect("removed");
    }
    quorum.start(1).await.expect("the others have them");
    quorum.stop(1).await;
    assert!(lost.iter().all(|(_, path)| !path.exists()), "they are one file now");
    for (bytes, path) in &lost {
        fs::write(path, bytes).expect("written");
    }
    for _ in 0..2 {
        quorum.start(1).await.expect("all segments agree");
        quorum.agree(0..=300).await;
        quorum.stop(1).await;
        check_intact(&dir, 301);
    }
}

/// The member stopped after it had renamed the snapshot and before it purged its log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_snapshot_installation_is_completed() {
    let mut quorum = Quorum::form(3, small).await;
    let (leader, _) = quorum.leader().await;
    let behind = leader % 3 + 1;
    quorum.commit(0..100).await;
    quorum.stop(behind).await;
    quorum.commit(100..200).await;
    let journal = quorum.nodes[&leader].journal.clone();
    journal.take_snapshot().await.expect("a snapshot");
    let snapshot = files(quorum.dir(leader), "snapshot-").pop().expect("a snapshot");
    let name = snapshot.file_name().expect("a name");
    fs::copy(&snapshot, quorum.dir(behind).join(name)).expect("copied");
    quorum.start(behind).await.expect("it continues from the snapshot");
    quorum.agree(0..200).await;
    assert!(quorum.nodes[&behind].journal.status().first_index > 100);
}

/// Checks that a journal whose tail is replaced with `tail` does not start and deletes nothing.
async fn check_tail(quorum: &mut Quorum, tail: &Path) {
    let dir = quorum.dir(1).to_path_buf();
    let original = fs::read(dir.join(TAIL)).expect("readable");
    fs::copy(tail, dir.join(TAIL)).expect("copied");
    let all = files(&dir, "");
    let error = quorum.start(1).await.expect_err("it is not its own");
    assert!(
        matches!(
            error,
            OpenError::OtherTail { .. }
                | OpenError::Damaged { .. }
                | OpenError::Apart { .. }
                | OpenError::Irreplaceable { .. }
        ),
        "{error}"
    );
    assert_eq!(files(&dir, ""), all, "nothing is gone");
    fs::write(dir.join(TAIL), original).expect("written");
    check_intact(&dir, 301);
}

/// No segment was closed since, but a snapshot is newer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_tail_of_a_single_member_is_rejected() {
    let mut quorum = Quorum::form(1, |_| {}).await;
    quorum.commit(0..100).await;
    quorum.stop(1).await;
    let old = tempfile::tempdir().expect("a directory");
    let old = old.path().join(TAIL);
    fs::copy(quorum.dir(1).join(TAIL), &old).expect("copied");
    quorum.start(1).await.expect("intact");
    quorum.commit(100..=300).await;
    quorum.nodes[&1].journal.take_snapshot().await.expect("a snapshot");
    quorum.stop(1).await;
    check_tail(&mut quorum, &old).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tail_of_another_journal_is_rejected() {
    let mut quorum = Quorum::form(1, small).await;
    close_all(&quorum).await;
    quorum.stop(1).await;
    for length in [10, 150, 400, 1000] {
        let mut other = Quorum::form(1, small).await;
        other.commit(1..length).await;
        other.stop(1).await;
        check_tail(&mut quorum, &other.dir(1).join(TAIL)).await;
    }
}

/// There are no segments, so only the tail itself identifies its member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tail_of_another_member_is_rejected() {
    let mut quorum = Quorum::form(3, |_| {}).await;
    quorum.commit(0..10).await;
    quorum.agree(0..10).await;
    for node in [1, 2] {
        quorum.stop(node).await;
    }
    let [own, other] = [1, 2].map(|node| quorum.dir(node).join(TAIL));
    let original = fs::read(&own).expect("readable");
    fs::copy(other, &own).expect("copied");
    let marker = own.with_file_name("written");
    fs::remove_file(&marker).expect("there is one");
    let error = quorum.start(1).await.expect_err("it holds another member's vote").to_string();
    assert!(error.contains("is the file of another member"), "{error}");
    let verified = Reader::open(quorum.dir(1)).expect("readable").verify();
    assert!(verified.expect_err("not its own").to_string().contains("of another member"));
    fs::write(&own, original).expect("written");
    quorum.start(1).await.expect("a copy may lack the note");
    quorum.commit(10..20).await;
    assert!(marker.exists(), "it is created again");
}

/// The member stopped after it created the segment and before it trimmed the tail.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_segment_is_rebuilt_from_the_tail() {
    let mut quorum = Quorum::form(1, |_| {}).await;
    quorum.commit(0..10).await;
    quorum.stop(1).await;
    let dir = quorum.dir(1).to_path_buf();
    fs::write(history::path(&dir, 0, 5), "nonsense").expect("written");
    quorum.start(1).await.expect("nothing is missing");
    quorum.stop(1).await;
    check_intact(&dir, 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_write_marker_is_rewritten_at_startup() {
    let mut quorum = Quorum::form(1, |_| {}).await;
    quorum.commit(0..10).await;
    for length in [3, 16, 4096] {
        quorum.stop(1).await;
        fs::write(quorum.dir(1).join("written"), vec![7; length]).expect("written");
        Reader::open(quorum.dir(1)).expect("opened").verify().expect_err("corrupt");
        quorum.start(1).await.expect("started");
        quorum.stop(1).await;
        check_intact(quorum.dir(1), 10);
    }
}
