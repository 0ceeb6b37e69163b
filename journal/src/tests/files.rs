//! Segments, snapshots and retention, and readers of all of them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::OnceLock;

use crate::Leadership::Leader;
use crate::storage::history::{self, Segment};
use crate::testing::{Quorum, answered, damage, eventually, files, propose};
use crate::{Config, Hash, Kind, Outcome, ReadError, Reader, Retention, Subject, Subjects};

/// Small files, so that there are many.
pub(super) fn small(config: &mut Config) {
    config.segment_bytes = 8 << 10;
    config.snapshot_entries = 200;
    config.cache_bytes = 4 << 10;
}

fn small_with_retention(config: &mut Config) {
    small(config);
    config.retention = Retention { max_age: None, max_bytes: Some(1) };
}

pub(super) fn count(dir: &Path, prefix: &str) -> usize {
    files(dir, prefix).len()
}

pub(super) fn numbers(reader: &Reader) -> Vec<u64> {
    let entries = reader.entries(..).map(|entry| entry.expect("intact"));
    let normal = entries.filter(|entry| entry.kind == Kind::Normal);
    normal
        .map(|entry| u64::from_le_bytes(entry.payload[..8].try_into().expect("8 bytes")))
        .collect()
}

/// A member that was down while its peers pruned the entries it lacks installs their snapshot, and archives its own
/// entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_that_a_snapshot_replaces_are_archived_first() {
    const LAGGING: u64 = 1;
    let mut quorum = Quorum::form(3, |config| {
        if config.node == LAGGING {
            small(config);
        } else {
            small_with_retention(config);
        }
        config.archive_dir = Some(config.dir.join("archive"));
    })
    .await;
    if quorum.leader().await.0 == LAGGING {
        quorum.nodes[&LAGGING].journal.transfer(LAGGING + 1).await.expect("another leads");
        let leads =
            || matches!(*quorum.nodes[&LAGGING].journal.leadership().borrow(), Leader { .. });
        eventually("it to follow", || (!leads()).then_some(())).await;
    }
    quorum.commit(0..1000).await;
    let dir = quorum.dir(LAGGING).to_path_buf();
    let names = |dir: &Path| -> BTreeSet<_> {
        let files = files(dir, "history-").into_iter();
        files.filter_map(|path| path.file_name().map(ToOwned::to_owned)).collect()
    };
    eventually("segments", || (names(&dir).len() > 5).then_some(())).await;
    quorum.stop(LAGGING).await;
    let had = names(&dir);
    let before = Reader::open(&dir).expect("opened");
    let newest = before.entries(..).last().expect("entries").expect("intact");
    quorum.commit(1000..3000).await;
    for node in [2, 3] {
        let journal = quorum.nodes[&node].journal.clone();
        eventually("a purge", || (journal.status().first_index > 1100).then_some(())).await;
    }
    quorum.start(LAGGING).await.expect("its files are as they were");
    quorum.agree(0..3000).await;
    eventually("its old segments to go", || names(&dir).is_disjoint(&had).then_some(())).await;
    let archive = dir.join("archive");
    assert!(names(&archive).is_superset(&had));
    // Entries from the current leader's term were committed. Otherwise only the recorded commit index is certain.
    let is_led = quorum.leader().await.1 == newest.term;
    let known = if is_led { Some(newest.index) } else { before.bounds().committed };
    let archived = Reader::open_with(&archive, &[]).expect("a journal").bounds();
    assert_eq!(archived.first, 0);
    assert!(archived.last >= known, "{archived:?} up to {known:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_is_readable_while_the_journal_runs_and_after_it_stops() {
    let mut quorum = Quorum::form(3, small).await;
    quorum.commit(0..1000).await;
    quorum.agree(0..1000).await;
    let dir = quorum.dir(1).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 5).then_some(())).await;
    let live = Reader::open(&dir).expect("opened beside the master");
    assert_eq!(numbers(&live), (0..1000).collect::<Vec<_>>());
    live.verify().expect("intact");
    quorum.stop(1).await;
    let after = Reader::open(&dir).expect("opened after the master");
    assert_eq!(numbers(&after), (0..1000).collect::<Vec<_>>());
    let verified = after.verify().expect("intact");
    assert_eq!(verified.entries, after.bounds().last.expect("entries") + 1);
    quorum.start(1).await.expect("its files are as they were");
    quorum.commit(1000..1100).await;
    quorum.agree(0..1100).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_far_behind_catches_up_from_segments() {
    let mut quorum = Quorum::form(3, small).await;
    let (leader, _) = quorum.leader().await;
    let behind = leader % 3 + 1;
    quorum.stop(behind).await;
    quorum.commit(0..2000).await;
    let dir = quorum.dir(leader).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 10).then_some(())).await;
    quorum.start(behind).await.expect("its files are as they were");
    quorum.agree(0..2000).await;
    assert_eq!(quorum.nodes[&behind].journal.status().first_index, 0, "nothing was skipped");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_receives_a_snapshot_for_pruned_entries() {
    let mut quorum = Quorum::form(3, small_with_retention).await;
    let (leader, _) = quorum.leader().await;
    let behind = leader % 3 + 1;
    quorum.stop(behind).await;
    quorum.commit(0..2000).await;
    let first = {
        let journal = &quorum.nodes[&leader].journal;
        eventually("a purge", || Some(journal.status().first_index).filter(|it| *it > 100)).await
    };
    quorum.start(behind).await.expect("its files are as they were");
    quorum.agree(0..2000).await;
    let journal = quorum.nodes[&behind].journal.clone();
    eventually("the follower to begin later", || {
        (journal.status().first_index >= first).then_some(())
    })
    .await;
    drop(journal);
    quorum.commit(2000..2100).await;
    quorum.agree(0..2100).await;
    for node in 1..=3 {
        let journal = quorum.nodes[&node].journal.clone();
        eventually("a purge", || Some(journal.status().first_index).filter(|it| *it > 0)).await;
        let dir = quorum.dir(node).to_path_buf();
        let first = journal.status().first_index;
        let oldest = journal.oldest_snapshot().expect("readable").expect("there is one");
        assert!(oldest + 1 >= first, "the retained history starts from it");
        let few = || (count(&dir, "snapshot-") <= 3).then_some(());
        eventually("snapshots from before the history to go", few).await;
        let gone = || (count(&dir, &format!("history-{:020}-", 0)) == 0).then_some(());
        eventually("the oldest closed file to go", gone).await;
        quorum.stop(node).await;
        let reader = Reader::open(quorum.dir(node)).expect("opened");
        reader.verify().expect("intact, from where it begins");
        let gone = reader.entries(0..1).next().expect("a response");
        assert!(matches!(gone, Err(ReadError::Purged { index: 0, .. })), "{gone:?}");
        let snapshot = reader.snapshot(u64::MAX).expect("readable").expect("there is one");
        assert!(snapshot.index + 1 >= reader.bounds().first);
    }
    for node in 1..=3 {
        quorum.start(node).await.expect("restored from its snapshot");
    }
    quorum.commit(2100..2110).await;
    quorum.agree(0..2110).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_streams_to_a_new_member() {
    let mut quorum = Quorum::form(1, small_with_retention).await;
    quorum.commit(0..1000).await;
    let journal = quorum.nodes[&1].journal.clone();
    eventually("a purge", || Some(journal.status().first_index).filter(|it| *it > 100)).await;
    let member = quorum.start_joiner(2).await;
    journal.add(2, member).await.expect("added");
    quorum.agree(0..1000).await;
    assert!(quorum.nodes[&2].journal.status().first_index > 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn verification_names_the_corrupt_file() {
    let mut quorum = Quorum::form(1, small).await;
    quorum.commit(0..500).await;
    let dir = quorum.dir(1).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 2).then_some(())).await;
    quorum.stop(1).await;
    Reader::open(&dir).expect("opened").verify().expect("intact so far");
    for file in fs::read_dir(&dir).expect("readable") {
        let path = file.expect("readable").path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_string();
        if !name.starts_with("history-") && !name.starts_with("snapshot-") {
            continue;
        }
        let good = damage(&path);
        let verified = Reader::open(&dir).map_err(ReadError::from).and_then(|it| it.verify());
        let error = verified.expect_err("corrupt");
        assert!(error.to_string().contains(&name), "{error} does not name {name}");
        fs::write(&path, good).expect("written");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_is_used_once_at_a_time_and_by_its_own_node() {
    let mut quorum = Quorum::form(1, |_| {}).await;
    let dir = quorum.dir(1).to_path_buf();
    let open = |node| {
        let machine = Box::new(crate::testing::Counter::default());
        let transport = crate::testing::MemoryNetwork::default().transport(node);
        crate::Journal::open(Config::new(&dir, node), machine, transport)
    };
    let error = open(1).await.expect_err("in use").to_string();
    assert!(error.contains("in use by another process"), "{error}");
    quorum.stop(1).await;
    let error = open(2).await.expect_err("not its own").to_string();
    assert!(error.contains("belongs to node 1, not to node 2"), "{error}");
}

/// For any corrupt page of the tail, either the error names the file or the page was unused and no entry is missing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_page_of_the_tail_is_detected_or_unused() {
    let mut quorum = Quorum::form(1, |_| {}).await;
    quorum.commit(0..10).await;
    let tail = quorum.dir(1).join("tail.redb");
    quorum.stop(1).await;
    let whole = fs::read(&tail).expect("readable");
    let mut found = 0;
    for page in whole.chunks(4096).enumerate().filter(|(_, page)| page[..256] != [0; 256]) {
        let mut bytes = whole.clone();
        bytes[page.0 * 4096..][..256].fill(0);
        fs::write(&tail, bytes).expect("written");
        let opened = Reader::open(quorum.dir(1)).map_err(ReadError::from);
        match opened.and_then(|reader| reader.verify().map(|_| numbers(&reader))) {
            Ok(numbers) => assert_eq!(numbers, (0..10).collect::<Vec<_>>(), "page {}", page.0),
            Err(error) => {
                assert!(error.to_string().contains("tail.redb"), "page {}: {error}", page.0);
                found += 1;
            }
        }
    }
    assert!(found > 0, "the file has pages that matter");
}

#[test]
fn a_reader_rejects_a_directory_without_a_journal() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let error = Reader::open(dir.path()).expect_err("nothing there").to_string();
    assert!(error.contains("holds no journal"), "{error}");
    assert_eq!(count(dir.path(), ""), 0, "nothing was written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_of_a_busy_journal_sees_all_earlier_commits() {
    let quorum = Quorum::form(1, small).await;
    let dir = quorum.dir(1).to_path_buf();
    for round in 0..20_u64 {
        quorum.commit(round * 50..(round + 1) * 50).await;
        let (_, term) = quorum.leader().await;
        let journal = &quorum.nodes[&1].journal;
        // Writes continue meanwhile, and the reader sees a prefix of them.
        let writing: Vec<_> = (0..200).map(|_| propose(journal, term, u64::MAX - 1)).collect();
        let path = dir.clone();
        let reading = tokio::task::spawn_blocking(move || {
            let reader = Reader::open(&path).expect("opened");
            reader.verify().expect("intact");
            numbers(&reader)
        });
        let mut read = reading.await.expect("read");
        read.retain(|number| *number != u64::MAX - 1);
        assert_eq!(read, (0..(round + 1) * 50).collect::<Vec<_>>(), "round {round}");
        for outcome in writing {
            assert!(matches!(answered(outcome).await, Outcome::Committed { .. }));
        }
    }
}

/// Gives each entry its number modulo 10 as its subject.
fn by_last_digit(config: &mut Config) {
    small(config);
    config.subjects = BY_LAST_DIGIT;
}

const BY_LAST_DIGIT: Subjects = Subjects { rules: 1, of: last_digit };

fn last_digit(payload: &[u8]) -> Vec<Subject> {
    let digit = payload.first_chunk().map(|bytes| u64::from_le_bytes(*bytes) % 10);
    digit.map(digit_subject).into_iter().collect()
}

fn digit_subject(digit: u64) -> Subject {
    Subject::new("digit", &digit.to_le_bytes())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_are_found_by_subject() {
    let mut quorum = Quorum::form(1, by_last_digit).await;
    quorum.commit(0..500).await;
    let dir = quorum.dir(1).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 2).then_some(())).await;
    quorum.stop(1).await;
    let reader = Reader::open(&dir).expect("opened");
    for digit in 0..10 {
        let about = reader.about(digit_subject(digit), BY_LAST_DIGIT).expect("readable");
        let found = about.iter().map(|index| {
            let entry = reader.entries(*index..=*index).next().expect("there").expect("intact");
            u64::from_le_bytes(entry.payload[..8].try_into().expect("8 bytes"))
        });
        let expected: Vec<_> = (0..500).filter(|number| number % 10 == digit).collect();
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
    let none = reader.about(digit_subject(10), BY_LAST_DIGIT).expect("readable");
    assert_eq!(none, []);
    let wanted = [7, 10, 2, 7].map(digit_subject);
    let singly = wanted.map(|subject| reader.about(subject, BY_LAST_DIGIT).expect("readable"));
    assert_eq!(reader.about_each(&wanted, BY_LAST_DIGIT).expect("readable"), singly);
    let path = files(&dir, "history-").remove(1);
    check_flips(&dir, &path, &reader.about(digit_subject(3), BY_LAST_DIGIT).expect("readable"));
}

/// Checks that a flipped bit anywhere in a segment hides no entry of a subject.
fn check_flips(dir: &Path, path: &Path, expected: &[u64]) {
    let whole = fs::read(path).expect("readable");
    let mut found = 0;
    for at in (0..whole.len()).filter(|at| whole[*at] != 0).step_by(23) {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        fs::write(path, bytes).expect("written");
        let Ok(reader) = Reader::open_with(dir, &[]) else { continue };
        let Ok(about) = reader.about(digit_subject(3), BY_LAST_DIGIT) else { continue };
        assert_eq!(about, expected, "byte {at}");
        found += usize::from(reader.verify_files().is_err());
    }
    assert!(found > 0, "a corrupt index is reported");
    fs::write(path, whole).expect("written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_and_the_journal_are_read_as_one() {
    static ARCHIVE: OnceLock<tempfile::TempDir> = OnceLock::new();
    let archive = ARCHIVE.get_or_init(|| tempfile::tempdir().expect("a directory")).path();
    let mut quorum = Quorum::form(1, |config| {
        small_with_retention(config);
        config.archive_dir = ARCHIVE.get().map(|dir| dir.path().join("below"));
    })
    .await;
    quorum.commit(0..1000).await;
    let journal = quorum.nodes[&1].journal.clone();
    eventually("a purge", || Some(journal.status().first_index).filter(|it| *it > 100)).await;
    drop(journal);
    quorum.stop(1).await;
    let (dir, archive) = (quorum.dir(1), archive.join("below"));
    assert!(Reader::open(dir).expect("opened").bounds().first > 0);
    let whole = Reader::open_with(dir, std::slice::from_ref(&archive)).expect("they fit");
    assert_eq!(whole.bounds().first, 0);
    assert_eq!(numbers(&whole), (0..1000).collect::<Vec<_>>());
    whole.verify().expect("intact");

    // With a segment missing from the archive, the entries before and after it are still readable.
    let newest = files(&archive, "history-").pop().expect("segments");
    fs::remove_file(&newest).expect("removed");
    // The master may have stopped before it deleted its own copy.
    let _ = fs::remove_file(dir.join(newest.file_name().expect("a name")));
    let reader = Reader::open_with(dir, std::slice::from_ref(&archive)).expect("a gap");
    let gap = reader.gaps().first().expect("one gap").clone();
    let (found, errors): (Vec<_>, Vec<_>) = reader.entries(..).partition(Result::is_ok);
    let text: Vec<_> =
        errors.into_iter().filter_map(Result::err).map(|it| it.to_string()).collect();
    assert_eq!(text, [format!("no file holds entries {} to {}", gap.start(), gap.end())]);
    let found: Vec<_> = found.into_iter().flatten().map(|entry| entry.index).collect();
    let last = reader.bounds().last.expect("entries");
    assert_eq!(found, (0..=last).filter(|index| !gap.contains(index)).collect::<Vec<_>>());
    let about = reader.about(digit_subject(3), BY_LAST_DIGIT).expect("a gap is skipped");
    assert!(about.iter().any(|index| index < gap.start()), "{about:?}");
    assert!(about.iter().any(|index| index > gap.end()), "{about:?}");
}

/// Two masters cut their segments at different entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archives_with_different_segment_boundaries_are_merged() {
    let mut quorum = Quorum::form(1, small).await;
    quorum.commit(0..500).await;
    let dir = quorum.dir(1).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 3).then_some(())).await;
    quorum.stop(1).await;
    let segments = files(&dir, "history-");
    let segments: Vec<_> = segments.iter().map(|it| Segment::open(it).expect("intact")).collect();
    let all = Reader::open(&dir).expect("opened");
    let all: Vec<_> = all.entries(..).map(|entry| entry.expect("intact")).collect();
    let archive = tempfile::tempdir().expect("a temporary directory");
    let (first, last) = (segments[0].first + 10, segments[2].first + 10);
    let some = &all[first as usize..last as usize];
    let base = all[first as usize - 1].hash;
    let crossing = Segment::create(archive.path(), base, some, Subjects::NONE).expect("written");
    let without = vec![segments[0].clone(), segments[2].clone()];
    let joined = history::joined(without, vec![crossing]).expect("one history");
    let end = segments[2].last.index + 1;
    assert_eq!(history::gaps(&joined, 0, end..end), []);
    let foreign = Segment::create(archive.path(), Hash([7; 32]), some, Subjects::NONE);
    let error = history::joined(segments, vec![foreign.expect("written")]).expect_err("foreign");
    assert!(error.to_string().contains("belong to different histories"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_names_a_missing_segment() {
    let mut quorum = Quorum::form(1, small).await;
    quorum.commit(0..500).await;
    let dir = quorum.dir(1).to_path_buf();
    eventually("segments", || (count(&dir, "history-") > 2).then_some(())).await;
    quorum.stop(1).await;
    // The entries of later segments may also be in the tail.
    let path = files(&dir, "history-").remove(0);
    fs::remove_file(&path).expect("removed");
    let error = Reader::open(&dir).expect_err("a part is missing").to_string();
    assert!(error.starts_with(&format!("{} is missing", path.display())), "{error}");
}

/// With a small state, old snapshots are kept so that replay to any index is short.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_snapshots_stay_while_they_are_small() {
    let mut quorum = Quorum::form(1, small).await;
    let dir = quorum.dir(1).to_path_buf();
    for hundred in 0..20 {
        quorum.commit(hundred * 100..hundred * 100 + 100).await;
        quorum.nodes[&1].journal.take_snapshot().await.expect("a snapshot");
    }
    quorum.stop(1).await;
    quorum.start(1).await.expect("its files are as they were");
    eventually("snapshots", || (count(&dir, "snapshot-") > 2).then_some(())).await;
    quorum.stop(1).await;
    let reader = Reader::open(&dir).expect("opened");
    reader.verify().expect("each snapshot fits the chain");
    let early = reader.snapshot(1000).expect("readable").expect("one of long ago");
    assert!(early.index <= 1000, "{}", early.index);
}
