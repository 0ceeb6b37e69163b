//! Tests of reading archives and journals with missing or corrupt segments.

use history::Journal;
use history::log::log;
use history::moment::Moment;
use history::testing::{Tape, lacking, name_cluster};
use journal::testing::{Quorum, damage, eventually, files};

use crate::verify::verify;

#[test]
fn an_archive_alone_is_a_journal() {
    let tape = Tape::of_agents();
    let (_dir, archive) = lacking(&tape.batches(), 1000..1000);
    let journal = Journal::open_with(&archive, &[]).expect("a journal");
    verify(&journal).expect("readable");
    let past = journal.past(Moment::Now).expect("a state");
    assert_eq!((Some(past.index), &*past.state.cluster.id), (journal.last(), "c"));
    assert_eq!(journal.cluster_id(), "c");
}

#[test]
fn archive_of_another_cluster_is_detected_across_a_gap() {
    let tape = Tape::of_agents();
    let mut batches = tape.batches();
    name_cluster(&mut batches, "other");
    let (dir, archive) = lacking(&batches, 20..22);
    let error =
        Journal::open_with(dir.path(), &[archive]).expect_err("another cluster").to_string();
    assert!(error.ends_with("belong to different histories"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_committed_entries_are_reported() {
    let mut quorum = Quorum::form(1, |config| config.segment_bytes = 1).await;
    quorum.commit(0..10).await;
    let dir = quorum.dir(1).to_path_buf();
    let newest = || {
        let journal = Journal::open(&dir).ok()?;
        let last = journal.last().filter(|last| *last >= 10)?;
        Some((last, journal.reader.path_of(last))).filter(|(_, path)| !path.ends_with("tail.redb"))
    };
    let (last, path) = eventually("all to be closed", newest).await;
    // Sealed entries also stay in the tail for a short time.
    let is_empty = || {
        let copy = tempfile::tempdir().expect("a temporary directory");
        for name in ["identity", "tail.redb"] {
            std::fs::copy(dir.join(name), copy.path().join(name)).expect("copied");
        }
        Journal::open(copy.path()).ok()?.last().is_none().then_some(())
    };
    eventually("an empty tail", is_empty).await;
    quorum.stop(1).await;
    let missing = || Journal::open(&dir).expect("a journal").lost();
    assert_eq!(missing(), None);
    std::fs::remove_file(path).expect("removed");
    // The segment may hold earlier entries too.
    assert_eq!(missing().map(|(_, end)| end), Some(last));
    for path in files(&dir, "history-") {
        std::fs::remove_file(path).expect("removed");
    }
    assert_eq!(missing(), Some((0, last)));
}

/// The corruption is detected when the entries are read; they then count as missing.
#[test]
fn corrupt_segment_is_treated_as_missing() {
    let (_dir, dir) = lacking(&Tape::of_agents().batches(), 1000..1000);
    let closed = files(&dir, "history-");
    let path = &closed[closed.len() / 2];
    damage(path);

    let read_lines = |journal: &Journal| {
        let lines = log(journal, 0..=u64::MAX)?.map(|it| it.map(|it| it.to_string()));
        lines.collect::<Result<Vec<_>, _>>()
    };
    let whole = Journal::open_with(&dir, &[]).expect("its marks are intact");
    let error = read_lines(&whole).expect_err("corrupt");
    assert_eq!(error.damaged_segment(), Some(&**path), "{error}");
    verify(&whole).expect_err("corrupt");
    let rest = Journal::open_rest(&dir, &[], std::slice::from_ref(path));
    let rest = rest.expect("the other segments are intact");
    std::fs::remove_file(path).expect("removed");
    let without = Journal::open_rest(&dir, &[], &[]).expect("the others are there");
    assert_eq!(rest.gaps().count(), 1);
    assert_eq!(rest.gaps().next(), without.gaps().next());
    assert_eq!(read_lines(&rest).expect("readable"), read_lines(&without).expect("readable"));
}

/// The journal's tail is unreadable and its segments are pruned.
#[test]
fn remaining_archive_must_belong_to_the_same_cluster() {
    let mut batches = Tape::of_agents().batches();
    let (dir, archive) = lacking(&batches, 1000..1000);
    name_cluster(&mut batches, "other");
    let (_other, others) = lacking(&batches, 1000..1000);
    for file in std::fs::read_dir(dir.path()).expect("readable").map(|it| it.expect("a file")) {
        if file.path().extension().is_some_and(|it| it == "redb") {
            std::fs::write(file.path(), b"nonsense").expect("written");
        }
        if file.file_name().to_string_lossy().starts_with("history-") {
            std::fs::remove_file(file.path()).expect("removed");
        }
    }
    Journal::open_rest(dir.path(), &[archive], &[]).expect("its own");
    Journal::open_rest(dir.path(), &[others], &[]).expect_err("another cluster");
}
