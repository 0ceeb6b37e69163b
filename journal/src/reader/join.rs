//! Combines a journal and archives into one history. Archived entries are committed and override uncommitted entries of
//! the tail.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use super::{Find, Reader, SegmentSet, copy_tail};
use crate::storage::history::{self, Segment};
use crate::storage::identity::Identity;
use crate::storage::snapshot::{self, SnapshotFile};
use crate::storage::store::{TAIL, Tail, TailState, check_same, hash_in};
use crate::types::chain::Hash;
use crate::types::error::OpenError;

impl Reader {
    /// Opens the remains of a journal in `dir` and `archives` that lacks segments or has an unreadable tail. Missing
    /// ranges between the first and the last entry become gaps.
    ///
    /// # Errors
    /// As [`open_with`](Self::open_with).
    pub fn open_rest(dir: &Path, archives: &[PathBuf]) -> Result<Self, OpenError> {
        Self::open_without(dir, archives, &[])
    }

    /// Opens the remains of a journal, excluding the segments that were found to be `damaged` while reading.
    ///
    /// # Errors
    /// As [`open_with`](Self::open_with).
    pub fn open_without(
        dir: &Path,
        archives: &[PathBuf],
        damaged: &[PathBuf],
    ) -> Result<Self, OpenError> {
        let with_tail = || {
            let identity = Identity::load(dir)?.unwrap_or_else(Identity::unknown);
            let (tail, state) = copy_tail(dir)?;
            Self::join(
                dir,
                archives,
                identity,
                (Some(tail), state),
                SegmentSet::find(dir)?,
                damaged,
            )
        };
        let places = [&[dir.to_path_buf()], archives].concat();
        let closed = |_: OpenError| Self::open_closed(dir, &places, damaged);
        with_tail().or_else(closed).or_else(|error| match error {
            // The member has pruned all its segments.
            OpenError::Missing(_) if !archives.is_empty() => {
                Self::open_closed(dir, archives, damaged)
            }
            error => Err(error),
        })
    }

    /// Opens the segments in `places` as one history of the member in `dir`, which may itself be an archive.
    pub(super) fn open_closed(
        dir: &Path,
        places: &[PathBuf],
        damaged: &[PathBuf],
    ) -> Result<Self, OpenError> {
        let identity = Identity::load(dir)?.unwrap_or_else(Identity::unknown);
        let closed =
            places.first().map_or_else(|| Ok(SegmentSet::default()), |it| SegmentSet::find(it))?;
        let newest = match (closed.segments.last(), closed.damaged.last()) {
            (Some(newest), _) => newest.last,
            (None, Some(damaged)) => Segment::open(damaged)?.last,
            (None, None) => return Err(OpenError::Missing(dir.into())),
        };
        // Treat all entries as pruned from the member.
        let state = TailState { purged: Some(newest), ..TailState::default() };
        Self::join(dir, places, identity, (None, state), SegmentSet::default(), damaged)
    }

    pub(super) fn open_once(
        dir: &Path,
        archives: &[PathBuf],
        find: Find,
        first: u64,
    ) -> Result<Self, OpenError> {
        // A copy may lack the identity file.
        let is_tail = || dir.join(TAIL).exists().then(Identity::unknown);
        let identity = Identity::load(dir)?.or_else(is_tail);
        let identity = identity.ok_or_else(|| OpenError::Missing(dir.into()))?;
        // Read the tail first, so that entries that move into a segment meanwhile are seen twice instead of missed.
        let (tail, state) = copy_tail(dir).map_err(|error| match error {
            OpenError::TailLost(_) if identity.node == 0 => OpenError::Missing(dir.into()),
            OpenError::Damaged { path, what } => OpenError::Damaged {
                path,
                what: format!("{what}. {}", describe_loss(dir, archives)),
            },
            error => error,
        })?;
        Self::join(dir, archives, identity, (Some(tail), state), find(dir)?, &[])?
            .since(first)
            .whole()
    }

    /// Drops everything up to the last gap before entry `first`, as if it had been pruned.
    fn since(mut self, first: u64) -> Self {
        let before = first.saturating_sub(1);
        let missing = self.gaps.iter().map(|gap| *gap.end()).filter(|end| *end < first).max();
        let Some(end) = missing.max((self.end() < first).then_some(before)) else { return self };
        let is_left = |path: &PathBuf| history::range_in_name(path).is_some_and(|(at, _)| at > end);
        self.gaps.retain(|gap| *gap.start() > end);
        self.segments.retain(|segment| segment.first > end);
        self.damaged.retain(is_left);
        self.last = self.last.filter(|last| last.index > end);
        let base = self.segments.first().map(|segment| segment.base);
        let base = base.or_else(|| self.state.base().map(|mark| mark.hash));
        self.start = (end + 1, base.unwrap_or(Hash::START));
        self
    }

    /// Checks that no retained entry is missing or held only by corrupt files.
    pub(super) fn whole(self) -> Result<Self, OpenError> {
        let dir = &self.dirs[0];
        let start = self.state.purged.map_or(0, |it| it.index + 1);
        for path in &self.damaged {
            // Segments that await deletion are read only together with archives.
            let is_read = |last| last >= start || self.dirs.len() > 1;
            let range = history::range_in_name(path).filter(|(_, last)| is_read(*last));
            if range.is_some_and(|(first, last)| !self.holds(first, last)) {
                Segment::open(path)?;
            }
        }
        let own = self.segments.iter().filter(|it| it.path.parent() == Some(dir));
        let closed = own.map(|it| it.last.index + 1).max().unwrap_or(start);
        let end = self.state.entries.map_or(closed, |(first, _)| first.max(closed));
        let is_own = |gap: &&RangeInclusive<u64>| (start..end).contains(gap.end());
        let Some(gap) = self.gaps.iter().find(is_own) else { return Ok(self) };
        let (first, last) = (start.max(*gap.start()), *gap.end());
        if last < closed {
            return Err(OpenError::Lost(history::path(dir, first, last)));
        }
        Err(OpenError::Ahead { tail: dir.join(TAIL), first, last })
    }

    /// Returns whether all entries from `first` to `last` are in some file.
    fn holds(&self, first: u64, last: u64) -> bool {
        let is_in = |gap: &RangeInclusive<u64>| *gap.start() <= last && first <= *gap.end();
        self.start.0 <= first && last < self.end() && !self.gaps.iter().any(is_in)
    }

    /// Combines the files of a member and of archives, except the `excluded` segments.
    fn join(
        dir: &Path,
        archives: &[PathBuf],
        identity: Identity,
        (tail, state): (Option<Tail>, TailState),
        own: SegmentSet,
        excluded: &[PathBuf],
    ) -> Result<Self, OpenError> {
        let SegmentSet { segments: own, mut damaged } = own.without(excluded);
        if let Some(tail) = &tail {
            check_same(tail, &state, &own)?;
        }
        // Pruned segments may still await deletion.
        let is_kept = |it: &Segment| state.purged.is_none_or(|purged| it.last.index > purged.index);
        let (own, left): (Vec<_>, Vec<_>) = own.into_iter().partition(is_kept);
        let own_start = state.purged.map_or((0, Hash::START), |it| (it.index + 1, it.hash));
        let closed = own.last().map_or(own_start.0, |it| it.last.index + 1);
        let committed = state.committed.map_or(closed, |id| closed.max(id.index + 1));
        let mut others = SegmentSet::archived(archives)?.without(excluded);
        damaged.append(&mut others.damaged);
        let mut copies = [left, others.segments].concat();
        // The tail continues at this index, even after lost entries.
        let end = state.entries.map_or(committed, |(first, _)| first);
        let missing = history::gaps(&own, own_start.0, end..end);
        // Segments that await archiving are read as if archived.
        let mut old = if archives.is_empty() { Vec::new() } else { copies.clone() };
        old.retain(|it| {
            let is_other = it.first < own_start.0 || it.last.index >= committed;
            let has_missing =
                missing.iter().any(|gap| it.first <= *gap.end() && *gap.start() <= it.last.index);
            is_other || has_missing
        });
        let counted = match (&tail, state.entries) {
            (Some(tail), Some((first, last))) => {
                first..counted(tail, last.index + 1, committed, &old)?
            }
            _ => closed..closed,
        };
        let newest = state.entries.map(|(_, last)| last).filter(|it| it.index < counted.end);
        let mut segments = history::joined(own, old)?;
        let places: Arc<[PathBuf]> = archives.into();
        for segment in &mut segments {
            segment.archives = places.clone();
        }
        let joined: BTreeSet<_> = segments.iter().map(|it| &it.path).collect();
        copies.retain(|it| !joined.contains(&it.path));
        let start = segments.first().map_or(own_start, |first| (first.first, first.base));
        let last = segments.iter().map(|it| it.last).chain(newest).max_by_key(|it| it.index);
        let gaps = history::gaps(&segments, start.0.min(own_start.0), counted.clone());
        let dirs = [dir.to_path_buf()].into_iter().chain(archives.iter().cloned()).collect();
        let reader = Self {
            dirs,
            identity,
            segments,
            copies,
            damaged,
            gaps,
            start,
            last,
            tail,
            counted,
            state,
            unindexed: OnceLock::new(),
        };
        reader.check_start()?;
        archives.iter().try_for_each(|archive| reader.check_snapshots(archive))?;
        Ok(reader)
    }

    /// Checks that older entries chain up to the member's own.
    fn check_start(&self) -> Result<(), OpenError> {
        let Some(purged) = self.state.purged else { return Ok(()) };
        match self.segment(purged.index) {
            Some(segment) if !history::has_hash_at(segment, purged.index, purged.hash)? => {
                let (one, other) = (segment.path.clone(), self.dirs[0].join(TAIL));
                Err(OpenError::Apart { one, other })
            }
            _ => Ok(()),
        }
    }

    /// Checks that an archive's snapshots belong to this history. The newest comparable snapshot decides for all.
    fn check_snapshots(&self, archive: &Path) -> Result<(), OpenError> {
        let named = snapshot::named(archive).map_err(OpenError::io(archive))?;
        let committed = self.bounds().committed.unwrap_or(0);
        for (_, path) in named.iter().rev().filter(|((index, _), _)| *index <= committed) {
            // Lookups skip a corrupt snapshot too.
            let Ok(SnapshotFile { header, .. }) = SnapshotFile::open(path) else { continue };
            let index = header.mark.index;
            if let Some(Ok(entry)) = self.entries(index..=index).next() {
                if entry.hash == header.mark.hash {
                    break;
                }
                return Err(OpenError::Apart { one: path.clone(), other: self.path_of(index) });
            }
        }
        Ok(())
    }
}

/// Returns the end of the usable entries of a tail that ends before `end` and is known to be committed before
/// `committed`.
fn counted(tail: &Tail, end: u64, committed: u64, archived: &[Segment]) -> Result<u64, OpenError> {
    let later = || archived.iter().filter(|it| it.last.index >= committed);
    let (Some(next), Some(newest)) =
        (later().min_by_key(|it| it.first), later().max_by_key(|it| it.last.index))
    else {
        return Ok(end);
    };
    if let Some(last) = committed.checked_sub(1)
        && let Some(segment) = later().find(|it| it.contains(last))
        && let Some(hash) = hash_in(tail, last)?
        && !history::has_hash_at(segment, last, hash)?
    {
        return Err(OpenError::Apart { one: segment.path.clone(), other: tail.path().into() });
    }
    if hash_in(tail, newest.last.index)? == Some(newest.last.hash) {
        return Ok(end);
    }
    let continues = match next.first.checked_sub(1) {
        Some(last) => hash_in(tail, last)? == Some(next.base),
        None => false,
    };
    Ok(if continues { next.first.max(committed) } else { committed }.min(end))
}

/// Describes the entries that are lost with an unreadable tail.
fn describe_loss(dir: &Path, archives: &[PathBuf]) -> String {
    // An unreadable directory counts as empty.
    let paths = [dir].into_iter().chain(archives.iter().map(PathBuf::as_path));
    let paths = paths.flat_map(|dir| history::paths(dir).unwrap_or_default());
    match paths.filter_map(|path| history::range_in_name(&path)).map(|(_, last)| last).max() {
        Some(last) => format!("No other file holds the entries from {} on", last + 1),
        None => "No other file holds an entry".to_owned(),
    }
}
