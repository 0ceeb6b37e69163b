//! Opens a journal and its archives read-only.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use ::journal::{OpenError, ReadError, Reader};
use statemachine::{DecodeError, Event};

use crate::names::Names;
use crate::snapshot::decode;

/// Where a master keeps its journal, below its work directory.
const BELOW_WORK_DIR: &str = "journal";
/// Whose journal it is; copies may lack it.
pub const MARK: &str = "identity";
/// Files of which a journal has one at least.
const FILES: [&str; 2] = [MARK, "tail.redb"];

/// In how many entries more than the first it is looked for who leads.
const BEGIN: u64 = 100;

/// A journal, opened for reading.
#[derive(Debug)]
pub struct Journal {
    pub reader: Arc<Reader>,
    /// Whether other threads may help.
    pub(crate) reads_ahead: bool,
    dir: PathBuf,
    /// What the ids at its end are, once somebody has asked.
    pub(crate) names: OnceLock<Names>,
}

/// Why a journal cannot be read, or not further.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// It cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// It cannot be read on.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// An entry is whole, and holds no batch that this version can read.
    #[error("cannot decode the events of entry {index}")]
    Batch { index: u64, source: DecodeError },
    /// A snapshot cannot be read.
    #[error("cannot read the snapshot at {index}")]
    Snapshot { index: u64, source: std::io::Error },
    /// What is left of the history begins later than every snapshot, so nothing can be folded.
    #[error("cannot replay the history: it starts at entry {first} and no usable snapshot remains")]
    NoBase { first: u64 },
    /// A snapshot is whole, and holds no state that this version can read.
    #[error("cannot decode the snapshot at {index}")]
    State { index: u64, source: DecodeError },
}

impl Journal {
    /// Opens the journal in `dir`: a master's work directory, the journal in it, or a copy of either. Takes little:
    /// masters do this beside their work.
    ///
    /// # Errors
    /// When there is none, or it is of another format, or damaged.
    pub fn open(dir: &Path) -> Result<Self, JournalError> {
        let dir = found(dir);
        Ok(Self::new(Reader::open(&dir)?, dir, false))
    }

    /// The same for a master that goes on without a part of its past: if something is missing before the entry `first`, the
    /// history begins behind that.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_since(dir: &Path, first: u64) -> Result<Self, JournalError> {
        let dir = found(dir);
        Ok(Self::new(Reader::open_since(&dir, first)?, dir, false))
    }

    /// The same for who reads on while its master lets go of what is old.
    pub(crate) fn open_held(dir: &Path) -> Result<Self, JournalError> {
        let dir = found(dir);
        Ok(Self::new(Reader::open_held(&dir)?, dir, false))
    }

    /// Opens it together with what it and other masters have let go into archives, as one. Takes as many processors as there are, up to a
    /// few, where much is read, and keeps files open where much is asked.
    ///
    /// # Errors
    /// As [`open`](Self::open), and when an archive is of another history.
    pub fn open_with(dir: &Path, archives: &[PathBuf]) -> Result<Self, JournalError> {
        let dir = found(dir);
        let journal = Self::new(Reader::open_with(&dir, archives)?, dir, true);
        journal.check_clusters(journal.gaps())?;
        Ok(journal)
    }

    /// Opens what is left of a journal of which a file is missing, or the newest entries cannot be read. Closed files
    /// that turned out to be `damaged` count as missing.
    ///
    /// # Errors
    /// As [`open_with`](Self::open_with).
    pub fn open_rest(
        dir: &Path,
        archives: &[PathBuf],
        damaged: &[PathBuf],
    ) -> Result<Self, JournalError> {
        let dir = found(dir);
        let journal = Self::new(Reader::open_without(&dir, archives, damaged)?, dir, true);
        // all that is left may be that of archives
        let end = journal.last().map(|last| (last + 1, last + 1));
        journal.check_clusters(journal.gaps().chain(end))?;
        Ok(journal)
    }

    /// Id of the cluster; empty as long as it has none.
    pub fn cluster_id(&self) -> String {
        let own = &self.reader.identity().cluster_id;
        if !own.is_empty() {
            return own.clone();
        }
        // an archive does not say whose it is, but what it holds does
        let told = self.last().and_then(|last| self.cluster_in(self.first(), last));
        told.map(|id| id.to_string()).unwrap_or_default()
    }

    /// No hash ties what lies before a gap to what lies behind it. What tells its cluster must name this one.
    fn check_clusters(&self, gaps: impl Iterator<Item = (u64, u64)>) -> Result<(), OpenError> {
        let cluster = self.cluster_id();
        let mut start = self.first();
        for (first, last) in gaps {
            let told = self.cluster_in(start, first.saturating_sub(1));
            if told.is_some_and(|told| *told != *cluster) {
                let (one, other) = (self.reader.path_of(start), self.dir.clone());
                return Err(OpenError::Apart { one, other });
            }
            start = last + 1;
        }
        Ok(())
    }

    /// Which cluster entries without a gap are of, if the first of them or a snapshot say so. Damage is told by who reads on.
    fn cluster_in(&self, start: u64, end: u64) -> Option<Arc<str>> {
        let begin = self.batches(start..=end.min(start + BEGIN)).map_while(Result::ok);
        let mut events =
            begin.flat_map(|(_, batch)| batch.records).flat_map(|record| record.events);
        let elected = events.find_map(|event| match event {
            Event::LeaderElected(elected) => Some(elected.cluster.clone()),
            _ => None,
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

    /// Index of its last entry, if it has one.
    pub fn last(&self) -> Option<u64> {
        self.reader.bounds().last
    }

    /// Index of the last entry that is known to be committed: it is never replaced by another.
    pub fn committed(&self) -> Option<u64> {
        self.reader.bounds().committed
    }

    /// Index of the first entry that it still has.
    pub fn first(&self) -> u64 {
        self.reader.bounds().first
    }

    /// First and last entries of what lies between its first and its last entry and is in no file: archives may
    /// lack what was decided while their masters were away.
    pub fn gaps(&self) -> impl Iterator<Item = (u64, u64)> {
        self.reader.gaps().iter().map(|gap| (*gap.start(), *gap.end()))
    }

    /// First and last entries of what was committed behind its last entry, and is in no file any more.
    pub fn lost(&self) -> Option<(u64, u64)> {
        let next = self.last().map_or(self.first(), |last| last + 1);
        self.committed().filter(|committed| *committed >= next).map(|committed| (next, committed))
    }

    /// First and last entries of what is missing in `range`, in front of entries that are there.
    pub fn missing(&self, range: RangeInclusive<u64>) -> Vec<(u64, u64)> {
        let Some(end) = self.last().map(|last| last.min(*range.end())) else { return Vec::new() };
        let gone = self.first().checked_sub(1).map(|last| (0, last));
        let within = |(first, last): (u64, u64)| (first.max(*range.start()), last.min(end));
        let missing = gone.into_iter().chain(self.gaps()).map(within);
        missing.filter(|(first, last)| first <= last).collect()
    }

    /// Whether an entry has left, or lies in a gap.
    pub fn is_gone(&self, index: u64) -> bool {
        index < self.first() || self.gaps().any(|(first, last)| (first..=last).contains(&index))
    }

    /// Where it lies.
    pub fn dir(&self) -> &Path {
        &self.dir
    }
}

/// Where the journal lies that is meant.
fn found(dir: &Path) -> PathBuf {
    let below = dir.join(BELOW_WORK_DIR);
    let is_journal = |dir: &Path| FILES.iter().any(|file| dir.join(file).exists());
    if !is_journal(dir) && is_journal(&below) { below } else { dir.to_owned() }
}

impl JournalError {
    /// The closed file that is to blame, if it is one: others can be read without it.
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

    /// Whether it only says that archives lack something, and what lies behind that can be read.
    pub(crate) fn is_gap(&self) -> bool {
        matches!(self, Self::Read(ReadError::Gap { .. }))
    }

    /// Whether it only says that nothing has been archived yet.
    pub fn is_unclosed(&self) -> bool {
        matches!(self, Self::Open(OpenError::Unclosed(_)))
    }

    /// Whether the journal is there and damaged, rather than absent, of another version, or not to be
    /// read by us.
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
            // Snapshots are checked against their checksums before they are given out.
            Self::Snapshot { .. }
            | Self::Read(ReadError::Purged { .. } | ReadError::Gap { .. }) => false,
        }
    }
}
