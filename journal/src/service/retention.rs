//! Prunes the oldest history by age, by size and when disk space is low, archiving it first if configured.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use openraft::storage::RaftLogStorage;

use crate::raft::run::{JournalContext, RaftInstance};
use crate::runtime;
use crate::service::scrub::{closed, repair_all};
use crate::storage::history::{self, Segment, range_in_name};
use crate::storage::space::{DiskSpace, allocated_bytes, release_reserve};
use crate::storage::store::LogStore;
use crate::storage::{archive, snapshot};
use crate::types::config::Retention;
use crate::types::error::{OpenError, Report};

/// Applies retention to a running journal.
#[derive(Default)]
pub(super) struct Pruner {
    /// The first entry, the last closed entry and the newest snapshot when files were last deleted.
    files: Option<(u64, u64, u64)>,
    /// Corrupt segments that could not be archived and have been logged.
    corrupt: BTreeSet<PathBuf>,
    /// The index up to which pruning for low space has been logged.
    logged: Option<u64>,
}

impl Pruner {
    pub(super) async fn prune(
        &mut self,
        core: &JournalContext,
        run: &RaftInstance,
    ) -> io::Result<()> {
        let store = &run.replica.store;
        let segments = store.history().segments();
        let segments: Vec<&Segment> = segments.iter().map(AsRef::as_ref).collect();
        // Nothing expires by age until a majority has agreed on the time.
        let now = core.clock.agreed().unwrap_or(UNIX_EPOCH);
        let expired = self.select(core, &segments, now)?.filter(|index| *index >= store.first());
        if let Some(index) = expired {
            if core.config.archive_dir.is_some() {
                // Repair now: peers may be about to prune the same entries.
                let mut paths = closed(run).map_err(io::Error::other)?;
                paths.retain(|path| range_in_name(path).is_some_and(|(_, last)| last <= index));
                repair_all(run, paths).await;
            }
            // Archive first, so that readers always find the entries in one of the two places.
            archive_up_to(core, index, &mut self.corrupt).await?;
            run.raft.trigger().purge_log(index).await.map_err(io::Error::other)?;
        }
        let closed = store.history().last().map_or(0, |last| last.index);
        let newest = core.snapshots.newest().map_or(0, |newest| newest.header.mark.index);
        let files = (store.kept(), closed, newest);
        if self.files != Some(files) {
            if self.files.is_none_or(|(first, ..)| first != files.0) {
                delete_pruned(core, files.0, &mut self.corrupt).await?;
            }
            // openraft may not have purged yet; keep the snapshot that the remaining history starts from.
            let first = expired.map_or(0, |index| index + 1).max(files.0);
            thin_snapshots(core, (first, store.begin()), closed).await?;
            self.files = Some(files);
        }
        Ok(())
    }

    /// Returns the index up to which history is to be pruned.
    fn select(
        &mut self,
        core: &JournalContext,
        segments: &[&Segment],
        now: SystemTime,
    ) -> io::Result<Option<u64>> {
        let Some(snapshot) = core.snapshots.newest() else { return Ok(None) };
        let snapshot = snapshot.header.mark.index;
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        let by_policy = last_expired(&core.config.retention, segments, snapshot, now);
        let needed_bytes = shortfall(core)?;
        if needed_bytes == 0 {
            return Ok(by_policy);
        }
        // List the files: a segment that is purged but not yet deleted already counts towards the goal.
        let paths = history::up_to(core.dir(), snapshot).map_err(io::Error::other)?;
        let (mut freed, mut up_to) = (0, None);
        for path in paths.iter().filter(|path| !self.corrupt.contains(*path)) {
            if freed >= needed_bytes {
                break;
            }
            freed += allocated_bytes(path);
            up_to = range_in_name(path).map(|(_, last)| last);
        }
        if up_to > self.logged {
            self.logged = up_to;
            tracing::warn!(
                up_to,
                needed_bytes,
                "pruning the oldest history because disk space is low"
            );
        }
        Ok(by_policy.max(up_to))
    }

    /// Releases the reserve if the disk is nearly full and there is history to prune. Returns the last entry to prune.
    fn prepare_full_disk(&mut self, core: &JournalContext) -> io::Result<Option<u64>> {
        let space = DiskSpace::of(core.dir())?;
        if space.free >= space.reserve_bytes(&core.config) {
            return Ok(None);
        }
        let paths = history::paths(core.dir()).map_err(io::Error::other)?;
        let segments: Vec<_> = paths.iter().filter_map(|path| Segment::open(path).ok()).collect();
        let now = core.clock.agreed().unwrap_or_else(runtime::wall_clock);
        let expired = self.select(core, &segments.iter().collect::<Vec<_>>(), now)?;
        // Otherwise the reserve is kept for a restart with a retention flag.
        if expired.is_some() {
            release_reserve(core.dir())?;
        }
        Ok(expired)
    }

    /// Prunes a log that openraft is not using.
    async fn prune_stopped(
        &mut self,
        core: &JournalContext,
        store: &mut LogStore,
        index: u64,
    ) -> io::Result<()> {
        archive_up_to(core, index, &mut self.corrupt).await?;
        if let Some(mark) = store.mark(index)?.filter(|_| index >= store.first()) {
            store.purge(mark.log_id()).await?;
        }
        delete_pruned(core, store.kept(), &mut self.corrupt).await
    }
}

/// Opens the log. On a full disk it applies retention first, before Raft can use up the space of the reserve.
pub(super) async fn open_store(core: &JournalContext) -> Result<LogStore, OpenError> {
    let mut pruner = Pruner::default();
    let expired = pruner.prepare_full_disk(core).map_err(OpenError::io(core.dir()))?;
    let mut store = core.open_store().await?;
    if let Some(index) = expired
        && let Err(error) = pruner.prune_stopped(core, &mut store, index).await
    {
        tracing::error!(error = %Report(&error), "cannot apply retention on the full disk");
    }
    Ok(store)
}

pub(super) fn prunes_on_low_space(core: &JournalContext) -> bool {
    core.config.prune_on_low_space.unwrap_or(core.network.auto_prune.load(Ordering::Relaxed))
}

/// Returns how many bytes pruning has to free.
pub(super) fn shortfall(core: &JournalContext) -> io::Result<u64> {
    if !prunes_on_low_space(core) {
        return Ok(0);
    }
    let space = DiskSpace::of(core.dir())?;
    Ok(space.low_mark(&core.config, core.snapshots.newest_bytes()).saturating_sub(space.free))
}

/// Archives the segments up to `index`, if an archive is configured. Returns the segments that may be deleted.
async fn archive_up_to(
    core: &JournalContext,
    index: u64,
    reported: &mut BTreeSet<PathBuf>,
) -> io::Result<Vec<PathBuf>> {
    let (dir, archive) = (core.config.dir.clone(), core.config.archive_dir.clone());
    let already_reported = reported.clone();
    let copy = move || {
        let mut segments = history::up_to(&dir, index).map_err(io::Error::other)?;
        segments.retain(|path| !already_reported.contains(path));
        let mut corrupt_segments = Vec::new();
        if let Some(archive) = archive.filter(|_| !segments.is_empty()) {
            let snapshots = snapshot::named(&dir)?.into_iter().filter(|((at, _), _)| *at <= index);
            let snapshots: Vec<_> = snapshots.map(|(_, path)| path).collect();
            let files = segments.iter().chain(&snapshots).map(AsRef::as_ref);
            corrupt_segments = archive::copy(&archive, files).map_err(io::Error::other)?;
            segments.retain(|it| it.file_name().is_some_and(|name| archive.join(name).exists()));
        }
        Ok::<_, io::Error>((segments, corrupt_segments))
    };
    let (segments, corrupt_segments) =
        runtime::spawn_blocking(copy).await.map_err(io::Error::other)??;
    for (path, error) in corrupt_segments {
        if reported.insert(path) {
            tracing::error!(%error, "cannot archive a corrupt segment; keeping it in place");
        }
    }
    Ok(segments)
}

/// Deletes pruned segments. They were pruned by retention, or replaced by the snapshot of a peer that had pruned the
/// entries after them.
async fn delete_pruned(
    core: &JournalContext,
    first: u64,
    reported: &mut BTreeSet<PathBuf>,
) -> io::Result<()> {
    let Some(last) = first.checked_sub(1) else { return Ok(()) };
    let deletable = archive_up_to(core, last, reported).await?;
    if !deletable.is_empty() {
        let archive = core.config.archive_dir.as_ref().map(tracing::field::debug);
        tracing::info!(first, segments = deletable.len(), archive, "pruned the oldest history");
    }
    deletable.iter().try_for_each(std::fs::remove_file)
}

/// Deletes the old snapshots that are not worth their size. `begin` is the first entry of the history and the entry
/// from which it has no gaps; `closed` is the last entry in a segment.
async fn thin_snapshots(core: &JournalContext, begin: (u64, u64), closed: u64) -> io::Result<()> {
    let (snapshots, dir) = (core.snapshots.clone(), core.config.dir.clone());
    let thin = move || {
        // List the files, because the log may have dropped the oldest segments.
        let sizes = history::sizes(&dir).map_err(io::Error::other)?;
        let since = |from, to| {
            let between = sizes.iter().filter(|(last, _)| *last > from && *last <= to);
            between.map(|(_, bytes)| bytes).sum()
        };
        snapshots.thin(begin, closed, since)
    };
    runtime::spawn_blocking(thin).await.map_err(io::Error::other)?
}

/// Returns the last expired entry. Only entries covered by the snapshot at index `snapshot` can expire.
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
    fn history_is_pruned_only_by_a_configured_age_or_size() {
        check(None, None, None);
        check(Some(15), None, Some(20));
        check(Some(40), None, None);
        check(None, Some(300), None);
        check(None, Some(299), Some(10));
        check(None, Some(0), Some(30));
        check(Some(25), Some(150), Some(20));
    }

    #[test]
    fn only_entries_covered_by_a_snapshot_are_pruned() {
        check_behind(0, None, Some(0), None);
        check_behind(19, None, Some(0), Some(10));
        check_behind(20, None, Some(0), Some(20));
    }
}
