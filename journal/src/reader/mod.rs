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
    /// Those that hold nothing more: of archives, and what a master was about to remove.
    copies: Vec<Segment>,
    /// Those that are too damaged to be opened.
    damaged: Vec<PathBuf>,
    /// Before the first are entries of archives.
    gaps: Vec<RangeInclusive<u64>>,
    /// The first entry, and the hash that it is chained to.
    start: (u64, Hash),
    /// The newest entry.
    last: Option<Mark>,
    /// None if only closed segments are read.
    tail: Option<Tail>,
    /// The entries of the tail that count beside those of archives.
    counted: Range<u64>,
    state: TailState,
    /// Subjects of the entries that no segment has an index of, once somebody has asked.
    unindexed: OnceLock<BTreeMap<Subject, Vec<u64>>>,
}

/// What a journal holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Index of the oldest entry that is still there, or of the first to come.
    pub first: u64,
    /// Index of the newest entry, `None` when there is none.
    pub last: Option<u64>,
    /// Entries up to this one are known to be committed; later ones may be overwritten yet.
    pub committed: Option<u64>,
}

/// A state at one index.
#[derive(Debug)]
pub struct Snapshot {
    /// The last entry that is in it.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The chain up to that entry.
    pub hash: Hash,
    /// Where it lies.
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

/// How often what a live master writes meanwhile is read anew.
const MAX_TRIES: u32 = 20;

/// How segments are found and opened.
type Find = fn(&Path) -> Result<SegmentSet, OpenError>;

impl Reader {
    /// Opens the journal in `dir`.
    ///
    /// # Errors
    /// When there is none, it is of another format, or a file is damaged: the file is named.
    pub fn open(dir: &Path) -> Result<Self, OpenError> {
        Self::open_again(dir, &[], SegmentSet::find, 0)
    }

    /// The same for a master that goes on without a part of its past: if something is missing before the entry `first`, the
    /// journal begins behind that.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_since(dir: &Path, first: u64) -> Result<Self, OpenError> {
        Self::open_again(dir, &[], SegmentSet::find, first)
    }

    /// The same, and keeps files open, up to some hundred: what a live master lets go of meanwhile is read all the same.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_held(dir: &Path) -> Result<Self, OpenError> {
        Self::open_again(dir, &[], SegmentSet::find_indexed, 0)
    }

    /// Opens the journal in `dir` with what it and other members have let go into `archives`, as one. `dir` may be an
    /// archive itself. Keeps files open as [`open_held`](Self::open_held) does, so that [`about`](Self::about) answers at once.
    ///
    /// # Errors
    /// As [`open`](Self::open), and when an archive is of another history.
    pub fn open_with(dir: &Path, archives: &[PathBuf]) -> Result<Self, OpenError> {
        match Self::open_again(dir, archives, SegmentSet::find_indexed, 0) {
            Err(OpenError::Missing(missing)) if missing == dir => {
                Self::open_closed(dir, &[&[missing], archives].concat(), &[])?.whole()
            }
            opened => opened.map(|mut reader| {
                confirm(dir, &mut reader.state);
                reader
            }),
        }
    }

    fn open_again(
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
            // a live master let go of its oldest segment meanwhile
            tries += 1;
        }
    }

    /// What lies between its first and its last entry and is in no file: where archives lack something.
    pub fn gaps(&self) -> &[RangeInclusive<u64>] {
        &self.gaps
    }

    /// Whose journal it is.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// What it holds.
    pub fn bounds(&self) -> Bounds {
        let last = self.last.map(|last| last.index);
        let history = self.segments.iter().map(|segment| segment.last.index).max().min(last);
        let committed = self.state.committed.map(|id| id.index);
        Bounds {
            first: self.start.0,
            last,
            // only committed entries go into the history
            committed: committed.max(history).max(self.state.purged.map(|mark| mark.index)),
        }
    }

    /// The entries of `range` that are there, in order, each checked against the chain. Ends at the
    /// newest entry, or after the first error, unless that is a [gap](ReadError::Gap): it goes on behind one.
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

    /// Entries that are about `subject`, in order, with a few that only share its number. `subjects` is
    /// what the journal was written with: it tells what the newest entries are about, which have no index.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn about(&self, subject: Subject, subjects: Subjects) -> Result<Vec<u64>, ReadError> {
        let mut found = Vec::new();
        for segment in &self.segments {
            match segment.about(subject, subjects.rules) {
                Ok(some) => found.extend(some.unwrap_or_default()),
                Err(error @ OpenError::Damaged { .. }) => {
                    tracing::warn!(%error, "cannot use a segment's index; scanning its entries instead");
                    let entries = segment.read(0..u64::MAX)?;
                    found.extend(
                        history::index(&entries, subjects).remove(&subject).unwrap_or_default(),
                    );
                }
                Err(error) => return Err(error.into()),
            }
        }
        found.extend(self.unindexed(subjects)?.get(&subject).into_iter().flatten());
        found.retain(|index| self.last.is_some_and(|last| *index <= last.index));
        found.sort_unstable();
        // archives may have the same entries
        found.dedup();
        Ok(found)
    }

    /// Indexes the tail, and segments that have no index by these rules.
    fn unindexed(&self, subjects: Subjects) -> Result<&BTreeMap<Subject, Vec<u64>>, ReadError> {
        if let Some(found) = self.unindexed.get() {
            return Ok(found);
        }
        let mut ranges = Vec::new();
        for segment in &self.segments {
            // a damaged one is dealt with by who asks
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
                    // nobody can say what that is about
                    Err(ReadError::Gap { .. }) => continue,
                    entry => vec![entry?],
                };
                some.extend(entries.at_hand());
                for (subject, mut indexes) in history::index(&some, subjects) {
                    found.entry(subject).or_default().append(&mut indexes);
                }
            }
        }
        Ok(self.unindexed.get_or_init(|| found))
    }

    /// Where there are snapshots up to the newest entry, oldest first; damaged ones are among them.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn snapshot_indexes(&self) -> Result<Vec<u64>, OpenError> {
        let indexes = self.snapshots()?.into_iter().map(|((index, _), _)| index);
        let mut indexes: Vec<_> = indexes.filter(|index| *index < self.end()).collect();
        indexes.dedup();
        Ok(indexes)
    }

    /// The newest good snapshot whose index is at most `index`, and not after the newest entry.
    ///
    /// # Errors
    /// When the directory cannot be read; one that is damaged or of another history is passed over.
    pub fn snapshot(&self, index: u64) -> Result<Option<Snapshot>, OpenError> {
        let mut named = self.snapshots()?;
        named.retain(|((at, _), _)| *at <= index && *at < self.end());
        for named in named.iter().rev() {
            match self.verified(named) {
                Ok(file) => return Snapshot::of(file).map(Some),
                // its master has removed it meanwhile
                Err(_) if !named.1.exists() => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot read a snapshot; using an older one instead");
                }
            }
        }
        Ok(None)
    }

    /// Those that are newer than all entries: they came from a peer, and were being installed.
    ///
    /// # Errors
    /// When one cannot be read.
    pub fn newer_snapshots(&self) -> Result<Vec<Snapshot>, OpenError> {
        let newer = self.snapshots()?.into_iter().filter(|((at, _), _)| *at >= self.end());
        newer.map(|named| Snapshot::of(self.verified(&named)?)).collect()
    }

    /// Right after the newest entry.
    fn end(&self) -> u64 {
        self.last.map_or(self.start.0, |last| last.index + 1)
    }

    /// The chain at the newest entry.
    pub fn hash(&self) -> Hash {
        self.last.map_or(self.base(), |mark| mark.hash)
    }

    /// What the oldest entry is chained to.
    fn base(&self) -> Hash {
        self.start.1
    }

    /// All that have their names, oldest first, by index and term. Archives may have copies.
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
                // another file with the same entries may be sound
                let others = self.segments.iter().chain(&self.copies);
                let mut others = others.filter(|other| other.contains(range.start));
                others.find_map(|other| other.read(range.clone()).ok()).ok_or(error)
            }),
            (None, Some(tail)) => tail.read(range.start..range.end.min(self.counted.end)),
            (None, None) => Ok(Vec::new()),
        }
    }

    /// The segment that holds an entry; the journal's own rather than that of an archive.
    fn segment(&self, index: u64) -> Option<&Segment> {
        self.segments.iter().rfind(|segment| segment.contains(index))
    }

    /// The file that an entry lies in.
    pub fn path_of(&self, index: u64) -> PathBuf {
        let segment = self.segment(index).map(|segment| segment.path.clone());
        segment.unwrap_or_else(|| self.dirs[0].join(TAIL))
    }
}
