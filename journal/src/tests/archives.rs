//! Tests of reading archives, with and without a live journal.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use tempfile::TempDir;

use super::files::{numbers, small};
use crate::storage::archive;
use crate::storage::store::copy_tail;
use crate::storage::store::{RealDisk, Tail};
use crate::testing::{Quorum, damage, eventually, files};
use crate::types::entry::{Entry, Kind};
use crate::{OpenError, Reader};

/// Copies files into a new directory.
fn copied(files: &[PathBuf]) -> TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for path in files {
        let name = path.file_name().expect("a name");
        fs::copy(path, dir.path().join(name)).expect("copied");
    }
    dir
}

/// Commits `numbers`, waits for at least `segments` segments of about fifty entries, and stops the member. Returns its
/// directory.
async fn closed(quorum: &mut Quorum, numbers: Range<u64>, segments: usize) -> PathBuf {
    quorum.commit(numbers).await;
    let dir = quorum.dir(1).to_path_buf();
    eventually("segments", || (files(&dir, "history-").len() >= segments).then_some(())).await;
    quorum.nodes[&1].journal.take_snapshot().await.expect("a snapshot");
    quorum.stop(1).await;
    dir
}

fn check_numbers(reader: &Reader, at_least: usize) {
    let found = numbers(reader);
    assert!(found.len() > at_least, "{}", found.len());
    assert_eq!(found, (0..found.len() as u64).collect::<Vec<_>>());
    reader.verify().expect("intact");
}

/// Writes an entry into the tail that no other member has.
fn write_uncommitted(dir: &Path) -> u64 {
    let (tail, state) = Tail::open(dir, &RealDisk).expect("a tail");
    let (_, last) = state.entries.expect("entries");
    let (index, term, kind) = (last.index + 1, last.term, Kind::Normal);
    let payload = Bytes::from(u64::MAX.to_le_bytes().to_vec());
    let hash = last.hash.link(index, term, kind as u8, &payload);
    tail.replace(&Entry { index, term, kind, payload, hash }).expect("written");
    index
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_journal_continues_in_the_archive_of_another_member() {
    let mut quorum = Quorum::form(1, small).await;
    let dir = closed(&mut quorum, 0..300, 3).await;
    let stopped = copied(&files(&dir, ""));
    let end = write_uncommitted(stopped.path());
    quorum.start(1).await.expect("its files are as they were");
    closed(&mut quorum, 300..1000, 14).await;

    let newer = files(&dir, "snapshot-").pop().expect("a snapshot");
    let copy = stopped.path().join(newer.file_name().expect("a name"));
    fs::copy(newer, &copy).expect("copied");
    let alone = Reader::open(stopped.path()).expect("opened");
    assert_eq!(alone.bounds().last, Some(end));
    let snapshot = alone.snapshot(u64::MAX).expect("readable");
    assert!(snapshot.is_none_or(|it| it.index <= end), "a later one is not of what is there");
    assert!(alone.snapshot_indexes().expect("readable").iter().all(|index| *index <= end));

    // A single member cannot have received it from a peer.
    alone.verify().expect_err("its tail is older");
    fs::remove_file(copy).expect("removed");
    // The entry that only this copy has was never committed, and the archive overrides it.
    let both = Reader::open_with(stopped.path(), std::slice::from_ref(&dir)).expect("they fit");
    check_numbers(&both, 500);
    assert!(both.bounds().last > Some(end) && both.bounds().committed == both.bounds().last);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_of_another_history_is_rejected() {
    let mut quorums = [Quorum::form(1, small).await, Quorum::form(1, small).await];
    let dir = closed(&mut quorums[0], 0..300, 3).await;
    let other = closed(&mut quorums[1], 1..1000, 14).await;
    let archives = ["history-", "snapshot-"].map(|prefix| files(&other, prefix)).concat();
    let rejected = |dir: &Path, archive: &Path| {
        let error = Reader::open_with(dir, &[archive.to_path_buf()]).expect_err("another history");
        assert!(matches!(error, OpenError::Apart { .. }), "{error}");
    };
    rejected(&dir, copied(&archives).path());
    // In this direction only the snapshots could be mistaken for its own.
    rejected(&other, &dir);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mismatched_snapshot_is_skipped_and_reported() {
    let mut quorums = [Quorum::form(1, small).await, Quorum::form(1, small).await];
    let dir = closed(&mut quorums[0], 0..300, 3).await;
    let other = closed(&mut quorums[1], 1..200, 0).await;
    let newest = |dir: &Path| files(dir, "snapshot-").pop().expect("a snapshot");
    let name = |path: &Path| path.file_name().expect("a name").to_string_lossy().into_owned();
    let renamed = name(&newest(&dir)).replacen("-000000000000000003", "-000000000000000002", 1);
    for (from, name) in [(newest(&other), name(&newest(&other))), (newest(&dir), renamed)] {
        let good = copied(&files(&dir, ""));
        let path = good.path().join(&name);
        fs::copy(from, &path).expect("copied");
        let index = name[9..29].parse().expect("an index");
        let reader = Reader::open(good.path()).expect("opened");
        assert!(reader.bounds().last > Some(index));
        let found = reader.snapshot(index).expect("readable");
        assert!(found.is_none_or(|it| it.index < index), "{name} was used");
        assert_eq!(reader.verify().expect_err("it does not fit").path(), Some(&*path));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn segments_are_readable_without_the_tail() {
    let mut quorum = Quorum::form(1, small).await;
    let dir = closed(&mut quorum, 0..500, 7).await;
    let archive = copied(&files(&dir, "history-"));
    let alone = Reader::open_with(archive.path(), &[]).expect("an archive is a journal");
    check_numbers(&alone, 300);

    fs::write(dir.join("tail.redb"), b"nonsense").expect("written");
    Reader::open_with(&dir, &[]).expect_err("its newest entries are corrupt");
    check_numbers(&Reader::open_rest(&dir, &[]).expect("the others are not"), 300);
}

/// A running master prunes a segment during a read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_segment_pruned_during_a_read_is_read_from_the_archive() {
    let mut quorum = Quorum::form(1, small).await;
    let dir = closed(&mut quorum, 0..500, 7).await;
    let archive = copied(&files(&dir, "history-"));
    let reader = Reader::open_with(&dir, &[archive.path().to_path_buf()]).expect("they fit");
    fs::remove_file(&files(&dir, "history-")[0]).expect("removed");
    check_numbers(&reader, 499);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_intact_copy_is_read_and_the_corrupt_one_reported() {
    let mut quorum = Quorum::form(1, small).await;
    let dir = closed(&mut quorum, 0..500, 7).await;
    let both = [files(&dir, "history-").remove(2), files(&dir, "snapshot-").pop().expect("one")];
    let archive = copied(&both);
    let open = || Reader::open_with(&dir, &[archive.path().to_path_buf()]).expect("they fit");
    open().verify().expect("intact");
    let newest = |reader: &Reader| reader.snapshot(u64::MAX).expect("readable").map(|it| it.index);
    let expected = newest(&open());
    for path in
        both.iter().flat_map(|it| [it.clone(), archive.path().join(it.file_name().unwrap())])
    {
        let good = damage(&path);
        let reader = open();
        assert_eq!(numbers(&reader), (0..500).collect::<Vec<_>>());
        assert_eq!(newest(&reader), expected);
        let error = reader.verify().expect_err("one is corrupt");
        assert_eq!(error.path(), Some(&*path), "{error}");
        fs::write(&path, good).expect("written");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreadable_segment_is_read_from_the_archive() {
    let mut quorum = Quorum::form(1, small).await;
    let dir = closed(&mut quorum, 0..500, 7).await;
    let segments = files(&dir, "history-");
    let archive = copied(&segments);
    let archives = [archive.path().to_path_buf()];
    for position in [0, 3, segments.len() - 1] {
        let good = fs::read(&segments[position]).expect("readable");
        fs::write(&segments[position], b"nonsense").expect("written");
        let both = Reader::open_with(&dir, &archives).expect("the archive has it");
        assert_eq!(numbers(&both), (0..500).collect::<Vec<_>>());
        let error = both.verify().expect_err("one is corrupt");
        assert_eq!(error.path(), Some(&*segments[position]), "{error}");
        fs::remove_file(&segments[position]).expect("removed");
        let both = Reader::open_with(&dir, &archives).expect("the archive has what is lost");
        assert_eq!(numbers(&both), (0..500).collect::<Vec<_>>());
        fs::write(&segments[position], good).expect("written");
    }
    fs::write(&segments[3], b"nonsense").expect("written");
    let error = Reader::open_with(&dir, &[]).expect_err("nothing else has it").to_string();
    assert!(error.starts_with(&format!("{} is corrupt", segments[3].display())), "{error}");
    let rest = Reader::open_rest(&dir, &[]).expect("the others are intact");
    assert_eq!(rest.gaps().len(), 1);
}

/// A large entry is closed together with all before it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_newest_segment_is_read_from_the_archive_when_the_tail_is_empty() {
    let mut quorum = Quorum::form(1, small).await;
    quorum.commit(0..300).await;
    let (_, term) = quorum.leader().await;
    let journal = quorum.nodes[&1].journal.clone();
    let mut payload = 300u64.to_le_bytes().to_vec();
    payload.resize(16 << 10, 0);
    journal.propose(term, payload.into(), |_| ());
    let dir = quorum.dir(1).to_path_buf();
    let is_empty = || copy_tail(&dir).ok().filter(|(_, state)| state.entries.is_none());
    eventually("an empty tail", is_empty).await;
    drop(journal);
    quorum.stop(1).await;
    let segments = files(&dir, "history-");
    let archive = copied(&segments);
    let newest = segments.last().expect("segments");
    let check_complete = || {
        let both = Reader::open_with(&dir, &[archive.path().to_path_buf()]).expect("it is there");
        assert_eq!(numbers(&both), (0..=300).collect::<Vec<_>>());
    };
    fs::write(newest, b"nonsense").expect("written");
    check_complete();
    fs::remove_file(newest).expect("removed");
    check_complete();
    for snapshot in files(&dir, "snapshot-") {
        fs::remove_file(snapshot).expect("removed");
    }
    quorum.start(1).await.expect_err("it lacks what it had acknowledged");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_segment_is_archived_only_after_repair() {
    let mut quorum = Quorum::form(1, small).await;
    let dir = closed(&mut quorum, 0..500, 7).await;
    let (segments, archive) = (files(&dir, "history-"), copied(&[]));
    let copy = || {
        let paths = segments.iter().map(PathBuf::as_path);
        let damaged = archive::copy(archive.path(), paths).expect("the others are copied");
        (
            files(archive.path(), "history-").len(),
            damaged.into_iter().map(|(path, _)| path).collect(),
        )
    };
    let good = damage(&segments[2]);
    assert_eq!(copy(), (segments.len() - 1, vec![segments[2].clone()]));
    fs::write(&segments[2], b"nonsense").expect("written");
    assert_eq!(copy(), (segments.len() - 1, vec![segments[2].clone()]));
    fs::write(&segments[2], good).expect("written");
    assert_eq!(copy(), (segments.len(), vec![]));
}

/// The master stopped before it had deleted a pruned segment.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn segments_that_await_deletion_are_verified() {
    let prunes = |config: &mut crate::Config| {
        small(config);
        config.retention.max_bytes = Some(1);
        config.archive_dir = Some(config.dir.join("archive"));
    };
    let mut quorum = Quorum::form(1, prunes).await;
    quorum.commit(0..500).await;
    let journal = &quorum.nodes[&1].journal;
    journal.take_snapshot().await.expect("a snapshot");
    eventually("a purge", || (journal.status().first_index > 1).then_some(())).await;
    quorum.stop(1).await;
    let dir = quorum.dir(1).to_path_buf();
    let archive = dir.join("archive");
    let first = files(&archive, "history-").remove(0);
    let left = dir.join(first.file_name().expect("a name"));
    fs::copy(&first, &left).expect("copied");
    damage(&left);
    for bytes in [fs::read(&left).expect("readable"), b"nonsense".to_vec()] {
        fs::write(&left, bytes).expect("written");
        for archives in [&[][..], std::slice::from_ref(&archive)] {
            let reader = Reader::open_with(&dir, archives).expect("nothing else is corrupt");
            let error = reader.verify().expect_err("one is corrupt");
            assert_eq!(error.path(), Some(&*left), "{error}");
        }
    }
    quorum.start(1).await.expect("the segment is not needed");
}

/// Peers may be about to prune the same entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_segments_are_repaired_before_they_are_archived() {
    let prunes = |config: &mut crate::Config| {
        small(config);
        if config.node == 1 {
            config.snapshot_entries = 10_000;
            config.retention.max_bytes = Some(1);
            config.archive_dir = Some(config.dir.join("archive"));
        }
    };
    let mut quorum = Quorum::form(3, prunes).await;
    // After this snapshot none is due, so nothing is pruned before the test has corrupted the files.
    quorum.commit([0]).await;
    quorum.agree([0]).await;
    quorum.nodes[&1].journal.take_snapshot().await.expect("a snapshot");
    quorum.commit(1..500).await;
    quorum.agree(0..500).await;
    let dir = quorum.dir(1).to_path_buf();
    let closed = || Some(files(&dir, "history-")).filter(|closed| closed.len() > 5);
    let closed = eventually("segments", closed).await;
    fs::remove_file(&closed[1]).expect("removed");
    damage(&closed[3]);
    let journal = quorum.nodes[&1].journal.clone();
    journal.take_snapshot().await.expect("a snapshot");
    eventually("a purge", || (!closed[3].exists()).then_some(())).await;
    quorum.stop(1).await;
    check_numbers(&Reader::open_with(&dir, &[dir.join("archive")]).expect("intact"), 499);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_segments_may_be_in_the_archive() {
    let mut quorum = Quorum::form(1, small).await;
    let dir = closed(&mut quorum, 0..500, 7).await;
    let segments = files(&dir, "history-");
    let archive = copied(&segments);
    let archives = [archive.path().to_path_buf()];
    for path in segments {
        fs::remove_file(path).expect("removed");
    }
    fs::write(dir.join("tail.redb"), b"nonsense").expect("written");
    let rejected = |archives| Reader::open_with(&dir, archives).expect_err("corrupt").to_string();
    let rest = Reader::open_rest(&dir, &archives).expect("the archive is intact");
    check_numbers(&rest, 300);
    let lost = format!("the entries from {} on", rest.bounds().last.expect("entries") + 1);
    assert!(rejected(&archives).ends_with(&lost), "{}", rejected(&archives));
    assert!(rejected(&[]).ends_with("No other file holds an entry"), "{}", rejected(&[]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_without_an_identity_is_fully_readable() {
    let mut quorum = Quorum::form(1, small).await;
    let dir = closed(&mut quorum, 0..500, 7).await;
    let copy = copied(&[files(&dir, "history-"), files(&dir, "tail.redb")].concat());
    check_numbers(&Reader::open_with(copy.path(), &[]).expect("a journal"), 499);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_segment_hides_nothing_else() {
    let mut quorum = Quorum::form(1, small).await;
    let dir = closed(&mut quorum, 0..500, 7).await;
    let whole = Reader::open_with(&dir, &[]).expect("a journal");
    fs::remove_file(&files(&dir, "history-")[3]).expect("removed");
    Reader::open_with(&dir, &[]).expect_err("a part is missing");
    let rest = Reader::open_rest(&dir, &[]).expect("the others are there");
    assert_eq!((rest.gaps().len(), rest.bounds()), (1, whole.bounds()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tail_of_another_journal_is_reported() {
    let mut quorums = [Quorum::form(1, small).await, Quorum::form(1, small).await];
    let dir = closed(&mut quorums[0], 0..500, 7).await;
    let other = closed(&mut quorums[1], 1..20, 0).await;
    fs::copy(other.join("tail.redb"), dir.join("tail.redb")).expect("copied");
    let error = Reader::open_with(&dir, &[]).expect_err("another history").to_string();
    let expected = format!("{} is corrupt: its history diverges", dir.join("tail.redb").display());
    assert!(error.starts_with(&expected), "{error}");
    check_numbers(&Reader::open_rest(&dir, &[]).expect("the segments are its own"), 300);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tail_of_a_longer_journal_is_reported() {
    let mut quorums = [Quorum::form(1, small).await, Quorum::form(1, small).await];
    let dir = closed(&mut quorums[0], 0..300, 3).await;
    let other = closed(&mut quorums[1], 1..1000, 14).await;
    fs::copy(other.join("tail.redb"), dir.join("tail.redb")).expect("copied");
    let error = Reader::open_with(&dir, &[]).expect_err("another history").to_string();
    let expected = format!("which precede {}", dir.join("tail.redb").display());
    assert!(error.contains(&expected), "{error}");
}
