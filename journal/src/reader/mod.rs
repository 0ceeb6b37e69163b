//! Read-only access to the journal of a running or stopped master, a backup or an archive.

mod closed;
mod copy;
mod entries;
mod join;
mod verify;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::{Bound, Range, RangeBounds, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::storage::history::{self, Segment};
use crate::storage::identity::Identity;
use crate::storage::snapshot::{self, Named, SnapshotFile, SnapshotReader};
use crate::storage::store::copy_tail;
use crate::storage::store::{TAIL, Tail, TailState};
use crate::types::chain::Hash;
use crate::types::entry::Entry;
use crate::types::error::{OpenError, ReadError};
use crate::types::format::Mark;
use crate::types::subject::{Subject, Subjects};

use closed::SegmentSet;
use copy::confirm;

pub use entries::Entries;
pub use verify::Verified;

/// A journal as its files were when it was opened.
#[derive(Debug)]
pub struct Reader {
    /// The data directory, and archives.
    dirs: Vec<PathBuf>,
    identity: Identity,
    segments: Vec<Segment>,
    /// Redundant segments: duplicates in archives, and pruned segments that await deletion.
    copies: Vec<Segment>,
    /// Segments that are too corrupt to open.
    damaged: Vec<PathBuf>,
    /// Missing ranges. Entries before the first gap come from archives.
    gaps: Vec<RangeInclusive<u64>>,
    /// The first entry, and the hash that it is chained to.
    start: (u64, Hash),
    /// The newest entry.
    last: Option<Mark>,
    /// None if only closed segments are read.
    tail: Option<Tail>,
    /// The entries of the tail that archives do not override.
    counted: Range<u64>,
    state: TailState,
    /// Subjects of the entries without a segment index, computed on first use.
    unindexed: OnceLock<BTreeMap<Subject, Vec<u64>>>,
}

/// The range of entries in a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Index of the oldest retained entry, or of the next entry if there is none.
    pub first: u64,
    /// Index of the newest entry, `None` when there is none.
    pub last: Option<u64>,
    /// Entries up to this one are known to be committed; later ones may be overwritten yet.
    pub committed: Option<u64>,
}

/// A state at one index.
#[derive(Debug)]
pub struct Snapshot {
    /// The last entry that it includes.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The chain hash at that entry.
    pub hash: Hash,
    /// Its file.
    pub path: PathBuf,
    /// What [`SnapshotSource::write`](crate::SnapshotSource::write) wrote, checked while it is read.
    pub content: SnapshotReader,
}

impl Snapshot {
    fn of(file: SnapshotFile) -> Result<Self, OpenError> {
        let Mark { index, term, hash } = file.header.mark;
        let content = file.content().map_err(OpenError::io(&file.path))?;
        Ok(Self { index, term, hash, path: file.path, content })
    }
}

/// How often opening is retried while a running master changes the files.
const MAX_TRIES: u32 = 20;

/// How segments are found and opened.
type Find = fn(&Path) -> Result<SegmentSet, OpenError>;

impl Reader {
    /// Opens the journal in `dir`.
    ///
    /// # Errors
    /// When there is none, it has another format, or a file is corrupt. The error names the file.
    pub fn open(dir: &Path) -> Result<Self, OpenError> {
        Self::open_with_retries(dir, &[], SegmentSet::find, 0)
    }

    /// Opens the journal of a master that continues without part of its history. If entries before `first` are missing,
    /// the journal begins after them.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_since(dir: &Path, first: u64) -> Result<Self, OpenError> {
        Self::open_with_retries(dir, &[], SegmentSet::find, first)
    }

    /// Opens the journal and keeps up to some hundred files open, so that they stay readable if a running master prunes
    /// them.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_held(dir: &Path) -> Result<Self, OpenError> {
        Self::open_with_retries(dir, &[], SegmentSet::find_indexed, 0)
    }

    /// Opens the journal in `dir` and the pruned history in `archives` as one. `dir` may itself be an archive. Keeps
    /// files open like [`open_held`](Self::open_held), so that [`about`](Self::about) is fast.
    ///
    /// # Errors
    /// As [`open`](Self::open), and when an archive belongs to another history.
    pub fn open_with(dir: &Path, archives: &[PathBuf]) -> Result<Self, OpenError> {
        match Self::open_with_retries(dir, archives, SegmentSet::find_indexed, 0) {
            Err(OpenError::Missing(missing)) if missing == dir => {
                Self::open_closed(dir, &[&[missing], archives].concat(), &[])?.whole()
            }
            opened => opened.map(|mut reader| {
                confirm(dir, &mut reader.state);
                reader
            }),
        }
    }

    fn open_with_retries(
        dir: &Path,
        archives: &[PathBuf],
        find: Find,
        first: u64,
    ) -> Result<Self, OpenError> {
        let mut tries = 1;
        loop {
            match Self::open_once(dir, archives, find, first) {
                Err(OpenError::Lost(_) | OpenError::Ahead { .. }) if tries < MAX_TRIES => {}
                Err(OpenError::Io { path, source })
                    if source.kind() == ErrorKind::NotFound
                        && history::range_in_name(&path).is_some()
                        && tries < MAX_TRIES => {}
                opened => return opened,
            }
            // A running master pruned its oldest segment meanwhile.
            tries += 1;
        }
    }

    /// Returns the ranges between the first and the last entry that no file or archive holds.
    pub fn gaps(&self) -> &[RangeInclusive<u64>] {
        &self.gaps
    }

    /// Returns the identity of the journal's member.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Returns the range of entries.
    pub fn bounds(&self) -> Bounds {
        let last = self.last.map(|last| last.index);
        let history = self.segments.iter().map(|segment| segment.last.index).max().min(last);
        let committed = self.state.committed.map(|id| id.index);
        Bounds {
            first: self.start.0,
            last,
            // Segments hold only committed entries.
            committed: committed.max(history).max(self.state.purged.map(|mark| mark.index)),
        }
    }

    /// Iterates over the entries of `range`, checking each against the hash chain. Ends at the newest entry or after
    /// the first error, but continues after a [gap](ReadError::Gap).
    pub fn entries(&self, range: impl RangeBounds<u64>) -> Entries<'_> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => self.bounds().first,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let end = end.min(self.bounds().last.map_or(0, |last| last + 1));
        Entries::new(self, start..end)
    }

    /// Returns the indexes of the entries about `subject` in order, plus a few whose subject has the same number.
    /// `subjects` must be the rules that the journal was written with; they classify the newest entries, which have no
    /// index.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn about(&self, subject: Subject, subjects: Subjects) -> Result<Vec<u64>, ReadError> {
        Ok(self.about_each(&[subject], subjects)?.pop().unwrap_or_default())
    }

    /// Returns the result of [`about`](Self::about) for each subject in `wanted`. It opens each segment only once.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn about_each(
        &self,
        wanted: &[Subject],
        subjects: Subjects,
    ) -> Result<Vec<Vec<u64>>, ReadError> {
        let mut all = vec![Vec::<u64>::new(); wanted.len()];
        for segment in &self.segments {
            let parts = match segment.about_each(wanted, subjects.rules) {
                Ok(parts) => parts.unwrap_or_default(),
                Err(error @ OpenError::Damaged { .. }) => {
                    tracing::warn!(%error, "cannot use a segment's index; scanning its entries instead");
                    let index = history::index(&segment.read(0..u64::MAX)?, subjects);
                    wanted.iter().map(|it| index.get(it).cloned().unwrap_or_default()).collect()
                }
                Err(error) => return Err(error.into()),
            };
            for (found, part) in all.iter_mut().zip(parts) {
                found.extend(part);
            }
        }
        let unindexed = self.unindexed(subjects)?;
        for (found, subject) in all.iter_mut().zip(wanted) {
            found.extend(unindexed.get(subject).into_iter().flatten());
            found.retain(|index| self.last.is_some_and(|last| *index <= last.index));
            found.sort_unstable();
            // Archives may hold the same entries.
            found.dedup();
        }
        Ok(all)
    }

    /// Indexes the tail, and segments that have no index by these rules.
    fn unindexed(&self, subjects: Subjects) -> Result<&BTreeMap<Subject, Vec<u64>>, ReadError> {
        if let Some(found) = self.unindexed.get() {
            return Ok(found);
        }
        let mut ranges = Vec::new();
        for segment in &self.segments {
            // The caller handles a corrupt index.
            if let Ok(None) = segment.about(Subject(0), subjects.rules) {
                ranges.push(segment.first..segment.last.index + 1);
            }
        }
        let closed = self.segments.iter().map(|segment| segment.last.index + 1);
        let closed = closed.filter(|end| *end <= self.counted.end).max().unwrap_or(0);
        ranges.push(closed.max(self.counted.start)..self.counted.end);
        let mut found: BTreeMap<Subject, Vec<u64>> = BTreeMap::new();
        for range in ranges {
            let mut entries = self.entries(range);
            while let Some(entry) = entries.next() {
                let mut some = match entry {
                    // The subjects of missing entries are unknown.
                    Err(ReadError::Gap { .. }) => continue,
                    entry => vec![entry?],
                };
                some.extend(entries.drain_buffered());
                for (subject, mut indexes) in history::index(&some, subjects) {
                    found.entry(subject).or_default().append(&mut indexes);
                }
            }
        }
        Ok(self.unindexed.get_or_init(|| found))
    }

    /// Returns the indexes of the snapshots up to the newest entry, oldest first, including corrupt ones.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn snapshot_indexes(&self) -> Result<Vec<u64>, OpenError> {
        let indexes = self.snapshots()?.into_iter().map(|((index, _), _)| index);
        let mut indexes: Vec<_> = indexes.filter(|index| *index < self.end()).collect();
        indexes.dedup();
        Ok(indexes)
    }

    /// Opens the newest intact snapshot that is after neither `index` nor the newest entry.
    ///
    /// # Errors
    /// When the directory cannot be read. A snapshot that is corrupt or from another history is skipped.
    pub fn snapshot(&self, index: u64) -> Result<Option<Snapshot>, OpenError> {
        let mut named = self.snapshots()?;
        named.retain(|((at, _), _)| *at <= index && *at < self.end());
        for named in named.iter().rev() {
            match self.verified(named) {
                Ok(file) => return Snapshot::of(file).map(Some),
                // The master has deleted it meanwhile.
                Err(_) if !named.1.exists() => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot read a snapshot; using an older one instead");
                }
            }
        }
        Ok(None)
    }

    /// Opens the snapshots that are newer than all entries. They came from a peer, and their installation was
    /// interrupted.
    ///
    /// # Errors
    /// When one cannot be read.
    pub fn newer_snapshots(&self) -> Result<Vec<Snapshot>, OpenError> {
        let newer = self.snapshots()?.into_iter().filter(|((at, _), _)| *at >= self.end());
        newer.map(|named| Snapshot::of(self.verified(&named)?)).collect()
    }

    /// Returns the index after the newest entry.
    fn end(&self) -> u64 {
        self.last.map_or(self.start.0, |last| last.index + 1)
    }

    /// Returns the chain hash at the newest entry.
    pub fn hash(&self) -> Hash {
        self.last.map_or(self.base(), |mark| mark.hash)
    }

    /// Returns the hash that the oldest entry is chained to.
    fn base(&self) -> Hash {
        self.start.1
    }

    /// Lists the snapshot files by index and term, oldest first. Archives may hold duplicates.
    fn snapshots(&self) -> Result<Vec<Named>, OpenError> {
        let mut named = Vec::new();
        for dir in &self.dirs {
            named.append(&mut snapshot::named(dir).map_err(OpenError::io(dir))?);
        }
        named.sort();
        named.dedup();
        Ok(named)
    }

    fn read(&self, range: Range<u64>) -> Result<Vec<Entry>, ReadError> {
        match (self.segment(range.start), &self.tail) {
            (Some(segment), _) => segment.read(range.clone()).or_else(|error| {
                // Another file with the same entries may be intact.
                let others = self.segments.iter().chain(&self.copies);
                let mut others = others.filter(|other| other.contains(range.start));
                others.find_map(|other| other.read(range.clone()).ok()).ok_or(error)
            }),
            (None, Some(tail)) => tail.read(range.start..range.end.min(self.counted.end)),
            (None, None) => Ok(Vec::new()),
        }
    }

    /// Returns the segment that holds an entry, preferring the journal's own to an archived one.
    fn segment(&self, index: u64) -> Option<&Segment> {
        self.segments.iter().rfind(|segment| segment.contains(index))
    }

    /// Returns the file that holds an entry.
    pub fn path_of(&self, index: u64) -> PathBuf {
        let segment = self.segment(index).map(|segment| segment.path.clone());
        segment.unwrap_or_else(|| self.dirs[0].join(TAIL))
    }
}
