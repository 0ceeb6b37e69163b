//! What a journal does beside its work: closes segments, takes snapshots, lets the oldest go.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::raft::election;
use crate::raft::run::{Core, Run};
use crate::service::scrub::{closed, mend_all, scrub};
use crate::storage::archive;
use crate::storage::history::{self, Segment, range_in_name};
use crate::storage::snapshot;
use crate::types::config::Retention;

/// How often it looks whether there is something to do.
const LOOK: Duration = Duration::from_millis(200);
/// How often it looks while something fails.
const LOOK_AFTER_FAILURE: Duration = Duration::from_secs(5);
/// So many times as many bytes of entries as the last snapshot took are written before the next.
const SNAPSHOT_SHARE: u64 = 4;

/// Looks after one run until it is aborted.
pub(crate) async fn keep(core: Arc<Core>, run: Run) {
    tokio::join!(look_on(&core, &run), scrub(&core, &run), election::drive(&core, &run));
}

/// A failure is reported and tried again later: nothing is lost by being late here.
async fn look_on(core: &Core, run: &Run) {
    let mut seen = Seen {
        snapshot_at: run.replica.store.appended_bytes(),
        files: None,
        damaged: BTreeSet::new(),
    };
    loop {
        let done = look(core, run, &mut seen).await;
        if let Err(error) = &done {
            tracing::warn!(%error, "the journal's upkeep failed");
        }
        tokio::time::sleep(if done.is_ok() { LOOK } else { LOOK_AFTER_FAILURE }).await;
    }
}

/// What was found at earlier looks.
struct Seen {
    /// How many bytes had been appended when the last snapshot was taken.
    snapshot_at: u64,
    /// The history's first entry, its last closed one, and the newest snapshot, when files were removed last.
    files: Option<(u64, u64, u64)>,
    /// Damaged segments that could not be archived, and that the log has named.
    damaged: BTreeSet<PathBuf>,
}

async fn look(core: &Core, run: &Run, seen: &mut Seen) -> io::Result<()> {
    let (store, applied) = (&run.replica.store, *core.applied.borrow());
    let limit = core.config.segment_bytes;
    while store.tail_bytes() >= limit && store.close(applied, limit, limit / 2).await? {}
    let newest = core.snapshots.newest();
    let cost = newest.as_ref().and_then(|newest| newest.bytes().ok()).unwrap_or(0);
    let newest = newest.map_or(0, |newest| newest.header.mark.index);
    let appended = store.appended_bytes();
    // a state that is large is written less often, so that snapshots are a small part of what is written
    let enough = core.config.snapshot_bytes.max(SNAPSHOT_SHARE * cost);
    // the first one soon: it names the members, whom what is lost is fetched from
    let due = newest == 0
        || appended - seen.snapshot_at >= enough
        || applied.saturating_sub(newest) >= core.config.snapshot_entries;
    if due && applied > newest {
        run.replica.take_snapshot().await?;
        seen.snapshot_at = appended;
        announce(run).await?;
    }
    let expired = expired(core, run);
    if let Some(index) = expired {
        if core.config.archive_dir.is_some() {
            // peers may be about to let go of it, too
            let mut paths = closed(run).map_err(io::Error::other)?;
            paths.retain(|path| range_in_name(path).is_some_and(|(_, last)| last <= index));
            mend_all(run, paths).await;
        }
        // before it goes, that readers always find it here or there
        archive_up_to(core, index, &mut seen.damaged).await?;
        run.raft.trigger().purge_log(index).await.map_err(io::Error::other)?;
    }
    let closed = store.history().last().map_or(0, |last| last.index);
    let newest = core.snapshots.newest().map_or(0, |newest| newest.header.mark.index);
    let files = (store.kept(), closed, newest);
    if seen.files != Some(files) {
        if seen.files.is_none_or(|(first, ..)| first != files.0) {
            remove_left(core, files.0, &mut seen.damaged).await?;
        }
        // openraft may not have let go yet: the snapshot that the rest goes on from stays
        let first = expired.map_or(0, |index| index + 1).max(files.0);
        thin_snapshots(core, (first, store.begin()), closed).await?;
        seen.files = Some(files);
    }
    Ok(())
}

/// Copies what is about to go, if the operator wants that, and gives those of its segments that may be removed.
async fn archive_up_to(
    core: &Core,
    index: u64,
    told: &mut BTreeSet<PathBuf>,
) -> io::Result<Vec<PathBuf>> {
    let (dir, archive) = (core.config.dir.clone(), core.config.archive_dir.clone());
    let known = told.clone();
    let copy = move || {
        let mut segments = history::up_to(&dir, index).map_err(io::Error::other)?;
        segments.retain(|path| !known.contains(path));
        let mut damaged = Vec::new();
        if let Some(archive) = archive.filter(|_| !segments.is_empty()) {
            let snapshots = snapshot::named(&dir)?.into_iter().filter(|((at, _), _)| *at <= index);
            let snapshots: Vec<_> = snapshots.map(|(_, path)| path).collect();
            let files = segments.iter().chain(&snapshots).map(AsRef::as_ref);
            damaged = archive::copy(&archive, files).map_err(io::Error::other)?;
            segments.retain(|it| it.file_name().is_some_and(|name| archive.join(name).exists()));
        }
        Ok::<_, io::Error>((segments, damaged))
    };
    let (segments, damaged) =
        tokio::task::spawn_blocking(copy).await.map_err(io::Error::other)??;
    for (path, error) in damaged {
        if told.insert(path) {
            tracing::error!(%error, "a damaged segment is not archived, and stays where it is");
        }
    }
    Ok(segments)
}

/// Removes the files of what the journal has let go of: by its own policy, or since others had let go of what followed and
/// it went on from their snapshot.
async fn remove_left(core: &Core, first: u64, told: &mut BTreeSet<PathBuf>) -> io::Result<()> {
    let Some(last) = first.checked_sub(1) else { return Ok(()) };
    let left = archive_up_to(core, last, told).await?;
    if !left.is_empty() {
        let archive = core.config.archive_dir.as_ref().map(tracing::field::debug);
        tracing::info!(
            first,
            segments = left.len(),
            archive,
            "the journal begins later from now on"
        );
    }
    left.iter().try_for_each(std::fs::remove_file)
}

/// Keeps old snapshots as far as they are worth it, beside a history that begins with the first of these entries, lacks
/// nothing from the second on, and is closed up to `closed`.
async fn thin_snapshots(core: &Core, begin: (u64, u64), closed: u64) -> io::Result<()> {
    let (snapshots, dir) = (core.snapshots.clone(), core.config.dir.clone());
    let thin = move || {
        // the files: the log may do without the oldest
        let sizes = history::sizes(&dir).map_err(io::Error::other)?;
        let since = |from, to| {
            let between = sizes.iter().filter(|(last, _)| *last > from && *last <= to);
            between.map(|(_, bytes)| bytes).sum()
        };
        snapshots.thin(begin, closed, since)
    };
    tokio::task::spawn_blocking(thin).await.map_err(io::Error::other)?
}

/// Tells openraft of the newest snapshot.
pub(crate) async fn announce(run: &Run) -> io::Result<()> {
    run.raft.trigger().snapshot().await.map_err(io::Error::other)
}

/// The index up to which the retention policy lets the history go, if it lets any.
fn expired(core: &Core, run: &Run) -> Option<u64> {
    let snapshot = core.snapshots.newest()?.header.mark.index;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let segments = run.replica.store.history().segments();
    let segments: Vec<&Segment> = segments.iter().map(AsRef::as_ref).collect();
    let expired = last_expired(&core.config.retention, &segments, snapshot, now);
    // openraft lets go of nothing that it does without already
    expired.filter(|index| *index >= run.replica.store.first())
}

/// Only what lies behind the snapshot at index `snapshot` may go.
fn last_expired(
    retention: &Retention,
    segments: &[&Segment],
    snapshot: u64,
    now: Duration,
) -> Option<u64> {
    let mut bytes: u64 = segments.iter().map(|segment| segment.bytes).sum();
    let mut expired = None;
    for segment in segments {
        let old = retention.max_age.is_some_and(|age| now.saturating_sub(segment.closed_at) > age);
        let large = retention.max_bytes.is_some_and(|max| bytes > max);
        if segment.last.index > snapshot || (!old && !large) {
            break;
        }
        bytes -= segment.bytes;
        expired = Some(segment.last.index);
    }
    expired
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::chain::Hash;
    use crate::types::format::Mark;

    fn check(max_age_s: Option<u64>, max_bytes: Option<u64>, expected: Option<u64>) {
        check_behind(99, max_age_s, max_bytes, expected);
    }

    fn check_behind(
        snapshot: u64,
        max_age_s: Option<u64>,
        max_bytes: Option<u64>,
        expected: Option<u64>,
    ) {
        let max_age = max_age_s.map(Duration::from_secs);
        let segment = |last: u64| Segment {
            path: "unused".into(),
            first: last - 9,
            last: Mark { index: last, term: 1, hash: Hash::START },
            base: Hash::START,
            closed_at: Duration::from_secs(last),
            bytes: 100,
            index: None,
            archives: std::sync::Arc::default(),
        };
        let segments = [segment(10), segment(20), segment(30)];
        let segments: Vec<&Segment> = segments.iter().collect();
        let retention = Retention { max_age, max_bytes };
        let now = Duration::from_secs(40);
        assert_eq!(last_expired(&retention, &segments, snapshot, now), expected);
    }

    #[test]
    fn history_goes_by_age_or_size_and_never_without_a_rule() {
        check(None, None, None);
        check(Some(15), None, Some(20));
        check(Some(40), None, None);
        check(None, Some(300), None);
        check(None, Some(299), Some(10));
        check(None, Some(0), Some(30));
        check(Some(25), Some(150), Some(20));
    }

    #[test]
    fn nothing_goes_that_is_not_in_a_snapshot() {
        check_behind(0, None, Some(0), None);
        check_behind(19, None, Some(0), Some(10));
        check_behind(20, None, Some(0), Some(20));
    }
}
