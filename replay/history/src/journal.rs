//! Opens a journal and its archives read-only.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use ::journal::{OpenError, ReadError, Reader};
use statemachine::{DecodeError, Event};

use crate::names::Names;
use crate::snapshot::decode;

/// The journal's directory inside a master's work directory.
const JOURNAL_DIR: &str = "journal";
/// The identity file. Copies of a journal may lack it.
pub const MARK: &str = "identity";
/// A journal contains at least one of these files.
const FILES: [&str; 2] = [MARK, "tail.redb"];

/// How many entries are searched for a `LeaderElected` event.
const ELECTION_SEARCH_ENTRIES: u64 = 100;

/// A journal, opened for reading.
#[derive(Debug)]
pub struct Journal {
    pub reader: Arc<Reader>,
    /// Whether long reads may use read-ahead threads.
    pub(crate) reads_ahead: bool,
    dir: PathBuf,
    /// The ids known at the end of the journal, computed on first use.
    pub(crate) names: OnceLock<Names>,
}

/// Why a journal cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// Opening failed.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Reading an entry failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// An entry is intact, but this version cannot decode its batch.
    #[error("cannot decode the events of entry {index}")]
    Batch { index: u64, source: DecodeError },
    /// A snapshot cannot be read.
    #[error("cannot read the snapshot at {index}")]
    Snapshot { index: u64, source: std::io::Error },
    /// Every snapshot is older than the first retained entry, so replay has no starting point.
    #[error("cannot replay the history: it starts at entry {first} and no usable snapshot remains")]
    NoBase { first: u64 },
    /// A snapshot is intact, but this version cannot decode its state.
    #[error("cannot decode the snapshot at {index}")]
    State { index: u64, source: DecodeError },
}

impl Journal {
    /// Opens the journal in `dir`: a master's work directory, its journal directory, or a copy of either. Uses no extra
    /// threads, because running masters call it.
    ///
    /// # Errors
    /// Fails if the journal is missing, corrupt or in another format.
    pub fn open(dir: &Path) -> Result<Self, JournalError> {
        let dir = resolve_dir(dir);
        Ok(Self::new(Reader::open(&dir)?, dir, false))
    }

    /// Like [`open`](Self::open), but if entries before `first` are missing, the history starts after the gap.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_since(dir: &Path, first: u64) -> Result<Self, JournalError> {
        let dir = resolve_dir(dir);
        Ok(Self::new(Reader::open_since(&dir, first)?, dir, false))
    }

    /// Like [`open`](Self::open), but keeps segments open so that they stay readable when the master prunes them.
    pub(crate) fn open_held(dir: &Path) -> Result<Self, JournalError> {
        let dir = resolve_dir(dir);
        Ok(Self::new(Reader::open_held(&dir)?, dir, false))
    }

    /// Opens the journal and archives of any of the cluster's masters as one history. Long reads use several threads,
    /// and frequently read files stay open.
    ///
    /// # Errors
    /// As [`open`](Self::open), and if an archive belongs to another history.
    pub fn open_with(dir: &Path, archives: &[PathBuf]) -> Result<Self, JournalError> {
        let dir = resolve_dir(dir);
        let journal = Self::new(Reader::open_with(&dir, archives)?, dir, true);
        journal.check_clusters(journal.gaps())?;
        Ok(journal)
    }

    /// Opens what remains of a journal with a missing file or an unreadable tail. The corrupt segments in `damaged` are
    /// treated as missing.
    ///
    /// # Errors
    /// As [`open_with`](Self::open_with).
    pub fn open_rest(
        dir: &Path,
        archives: &[PathBuf],
        damaged: &[PathBuf],
    ) -> Result<Self, JournalError> {
        let dir = resolve_dir(dir);
        let journal = Self::new(Reader::open_without(&dir, archives, damaged)?, dir, true);
        // Every remaining entry may come from an archive.
        let end = journal.last().map(|last| (last + 1, last + 1));
        journal.check_clusters(journal.gaps().chain(end))?;
        Ok(journal)
    }

    /// Returns the cluster id, which is empty until one is assigned.
    pub fn cluster_id(&self) -> String {
        let own = &self.reader.identity().cluster_id;
        if !own.is_empty() {
            return own.clone();
        }
        // An archive has no identity file, but its entries name the cluster.
        let recorded = self.last().and_then(|last| self.cluster_in(self.first(), last));
        recorded.map_or_default(|id| id.to_string())
    }

    /// Checks that the entries before each gap belong to this cluster. The hash chain does not span gaps.
    fn check_clusters(&self, gaps: impl Iterator<Item = (u64, u64)>) -> Result<(), OpenError> {
        let cluster = self.cluster_id();
        let mut start = self.first();
        for (first, last) in gaps {
            let recorded = self.cluster_in(start, first.saturating_sub(1));
            if recorded.is_some_and(|recorded| *recorded != *cluster) {
                let (one, other) = (self.reader.path_of(start), self.dir.clone());
                return Err(OpenError::Apart { one, other });
            }
            start = last + 1;
        }
        Ok(())
    }

    /// Returns the cluster of a contiguous range, from its first entries or a snapshot. Corruption is left for later
    /// reads to report.
    fn cluster_in(&self, start: u64, end: u64) -> Option<Arc<str>> {
        let begin =
            self.batches(start..=end.min(start + ELECTION_SEARCH_ENTRIES)).map_while(Result::ok);
        let mut events =
            begin.flat_map(|(_, batch)| batch.records).flat_map(|record| record.events);
        let elected = events.find_map(|event| {
            if let Event::LeaderElected(elected) = event {
                Some(elected.cluster.clone())
            } else {
                None
            }
        });
        elected.or_else(|| {
            let base = decode(self.reader.snapshot(end).ok()??).ok();
            let base = base.filter(|base| base.index >= start);
            base.map(|base| base.state.cluster.id.clone()).filter(|id| !id.is_empty())
        })
    }

    fn new(reader: Reader, dir: PathBuf, reads_ahead: bool) -> Self {
        Self { reader: Arc::new(reader), reads_ahead, dir, names: OnceLock::new() }
    }

    /// Returns the index of the last entry, if any.
    pub fn last(&self) -> Option<u64> {
        self.reader.bounds().last
    }

    /// Returns the index of the last entry known to be committed, which is never replaced.
    pub fn committed(&self) -> Option<u64> {
        self.reader.bounds().committed
    }

    /// Returns the index of the first retained entry.
    pub fn first(&self) -> u64 {
        self.reader.bounds().first
    }

    /// Returns the inclusive ranges that no file contains, between the first and last entry. An archive may lack
    /// entries committed while its master was down.
    pub fn gaps(&self) -> impl Iterator<Item = (u64, u64)> {
        self.reader.gaps().iter().map(|gap| (*gap.start(), *gap.end()))
    }

    /// Returns the inclusive range of committed entries after the last entry that any file still contains.
    pub fn lost(&self) -> Option<(u64, u64)> {
        let next = self.last().map_or(self.first(), |last| last + 1);
        self.committed().filter(|committed| *committed >= next).map(|committed| (next, committed))
    }

    /// Returns the inclusive ranges within `range` that are missing and precede a retained entry.
    pub fn missing(&self, range: RangeInclusive<u64>) -> Vec<(u64, u64)> {
        let Some(end) = self.last().map(|last| last.min(*range.end())) else { return Vec::new() };
        let gone = self.first().checked_sub(1).map(|last| (0, last));
        let within = |(first, last): (u64, u64)| (first.max(*range.start()), last.min(end));
        let missing = gone.into_iter().chain(self.gaps()).map(within);
        missing.filter(|(first, last)| first <= last).collect()
    }

    /// Returns whether an entry was pruned or is in a gap.
    pub fn is_gone(&self, index: u64) -> bool {
        index < self.first() || self.gaps().any(|(first, last)| (first..=last).contains(&index))
    }

    /// Returns the journal's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }
}

/// Resolves a work directory or a journal directory to the journal directory.
fn resolve_dir(dir: &Path) -> PathBuf {
    let nested = dir.join(JOURNAL_DIR);
    let is_journal = |dir: &Path| FILES.iter().any(|file| dir.join(file).exists());
    if !is_journal(dir) && is_journal(&nested) { nested } else { dir.to_owned() }
}

impl JournalError {
    /// Returns the segment that caused the error, if any. The other segments can be read without it.
    pub fn damaged_segment(&self) -> Option<&Path> {
        use ReadError::{Entry, File, Missing};
        let (Self::Read(
            Entry { path, .. } | Missing { path, .. } | File(OpenError::Damaged { path, .. }),
        )
        | Self::Open(OpenError::Damaged { path, .. })) = self
        else {
            return None;
        };
        let name = path.file_name()?.to_string_lossy();
        name.starts_with("history-").then_some(path)
    }

    /// Returns whether the error only reports a gap, after which reading can continue.
    pub(crate) fn is_gap(&self) -> bool {
        matches!(self, Self::Read(ReadError::Gap { .. }))
    }

    /// Returns whether the error only reports that nothing has been archived yet.
    pub fn is_unclosed(&self) -> bool {
        matches!(self, Self::Open(OpenError::Unclosed(_)))
    }

    /// Returns whether the journal is corrupt, as opposed to absent, of another version or inaccessible.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Open(error) | Self::Read(ReadError::File(error)) => {
                use OpenError::{Ahead, Damaged, Lost, OtherTail, TailLost};
                matches!(
                    error,
                    Damaged { .. } | Lost(_) | Ahead { .. } | TailLost(_) | OtherTail { .. }
                )
            }
            Self::Read(ReadError::Entry { .. } | ReadError::Missing { .. })
            | Self::NoBase { .. } => true,
            Self::Batch { source, .. } | Self::State { source, .. } => {
                matches!(source, DecodeError::Malformed(_))
            }
            // Snapshot checksums are verified before the content is read.
            Self::Snapshot { .. }
            | Self::Read(ReadError::Purged { .. } | ReadError::Gap { .. }) => false,
        }
    }
}
