//! Verifies the integrity of all files of a journal.

use std::ops::RangeBounds;
use std::path::Path;

use super::{Bounds, Reader, copy_tail};
use crate::storage::history::Segment;
use crate::storage::snapshot::{self, Named, SnapshotFile};
use crate::storage::store::{check_age, check_member, read_marker_file};
use crate::types::chain::Hash;
use crate::types::error::{OpenError, ReadError};
use crate::types::format::Mark;
use crate::types::raft::term_of;

/// The result of [`Reader::verify`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verified {
    /// The number of entries.
    pub entries: u64,
    /// The number of snapshots.
    pub snapshots: u64,
    /// The chain hash at the newest entry.
    pub hash: Hash,
}

impl Reader {
    /// Verifies each entry against the hash chain, and each snapshot against its checksums and the chain hash at its
    /// index.
    ///
    /// # Errors
    /// Names the first corrupt entry or file.
    pub fn verify(&self) -> Result<Verified, ReadError> {
        let snapshots = self.verify_files()?;
        let (mut entries, mut term) = (0, 0);
        for entry in self.entries(..) {
            let entry = entry?;
            self.verify_term(entry.index, entry.term, term)?;
            term = entry.term;
            entries += 1;
        }
        Ok(Verified { entries, snapshots, hash: self.hash() })
    }

    /// Verifies everything except the entries: that none is missing at the end, that the master could start with the
    /// tail, the subject indexes, and the snapshots. Returns the number of snapshots.
    ///
    /// # Errors
    /// Names the corrupt file.
    pub fn verify_files(&self) -> Result<u64, ReadError> {
        self.verify_end()?;
        if self.tail.is_some() {
            // A running master may have written meanwhile.
            self.verify_tail().or_else(|_| self.verify_tail())?;
        }
        self.damaged.iter().try_for_each(|path| Segment::open(path).map(drop))?;
        if self.dirs.len() == 1 {
            self.segments.iter().try_for_each(Segment::verify_file)?;
        } else {
            // Iterating over entries reads only one intact copy of each, so every file is verified here.
            self.segments.iter().try_for_each(|segment| self.verify_segment(segment))?;
        }
        for copy in &self.copies {
            match self.verify_segment(copy) {
                // The master has deleted it meanwhile.
                Err(ReadError::File(error)) if error.is_not_found() => {}
                verified => verified?,
            }
        }
        self.verify_snapshots(..)
    }

    /// Checks that the tail is the member's latest.
    fn verify_tail(&self) -> Result<(), ReadError> {
        let dir = &*self.dirs[0];
        // A running master writes the tail before the files that are compared with it.
        read_marker_file(dir)?;
        let newest = snapshot::named(dir).map_err(OpenError::io(dir))?.pop();
        let (tail, state) = copy_tail(dir)?;
        check_member(&tail, &state, &self.identity)?;
        let own = self.segments.iter().filter(|it| it.path.parent() == Some(dir));
        check_age(&tail, &state, &own.collect::<Vec<_>>())?;
        let last = state.entries.map(|(_, last)| last).or(state.base()).map(|last| last.index);
        let is_newer = |index| index >= self.end() && Some(index) > last;
        if let Some(((index, _), path)) = newest.filter(|((index, _), _)| is_newer(*index))
            // A corrupt snapshot is reported later.
            && let Ok(snapshot) = SnapshotFile::open(&path)
            && !snapshot.header.has_peers(self.identity.node)
        {
            let what = format!(
                "it ends before entry {index}, the index of the local snapshot {}",
                path.display()
            );
            return Err(OpenError::damaged(tail.path(), what).into());
        }
        let entries = state.entries.map(|(first, last)| tail.read(first..last.index + 1));
        // Prefer the error about an entry to the error about its page.
        tail.check().or_else(|pages| entries.transpose().and(Err(pages.into())))
    }

    fn verify_segment(&self, segment: &Segment) -> Result<(), ReadError> {
        segment.verify()?;
        Ok(self.verify_mark(&segment.path, segment.last)?)
    }

    /// Checks that the snapshots in `range` are intact and belong to this history. Returns their number.
    ///
    /// # Errors
    /// Names the corrupt file.
    pub fn verify_snapshots(&self, range: impl RangeBounds<u64>) -> Result<u64, ReadError> {
        let mut named = self.snapshots()?;
        named.retain(|((index, _), _)| range.contains(index));
        for named in &named {
            self.verified(named)?;
        }
        named.dedup_by_key(|(position, _)| *position);
        Ok(named.len() as u64)
    }

    /// Opens a snapshot, and checks that it is intact, matches its file name and belongs to this history.
    pub(super) fn verified(
        &self,
        ((index, term), path): &Named,
    ) -> Result<SnapshotFile, OpenError> {
        let snapshot = SnapshotFile::open(path).map_err(OpenError::snapshot(path))?;
        let mark = snapshot.header.mark;
        if (mark.index, mark.term) != (*index, *term) {
            let what = format!("it is the snapshot at entry {} of term {}", mark.index, mark.term);
            return Err(OpenError::damaged(path, what));
        }
        self.verify_mark(path, mark)?;
        snapshot.verify().map_err(OpenError::snapshot(path))?;
        Ok(snapshot)
    }

    /// Checks that terms never decrease, and that a committed entry has not been replaced.
    ///
    /// # Errors
    /// When an entry's term is less than `before`, the previous entry's term, or differs from the committed term.
    pub fn verify_term(&self, index: u64, term: u64, before: u64) -> Result<(), ReadError> {
        if term < before {
            let what =
                format!("entry {index} has term {term}, but the previous entry has term {before}");
            return Err(OpenError::damaged(&self.path_of(index), what).into());
        }
        let committed = self.state.committed.filter(|committed| committed.index == index);
        match committed.map(|committed| term_of(&committed)) {
            Some(committed) if committed != term => {
                let what =
                    format!("entry {index} has term {term}, but was committed in term {committed}");
                Err(OpenError::damaged(&self.path_of(index), what).into())
            }
            _ => Ok(()),
        }
    }

    /// Checks that no committed entry is missing at the end. A snapshot is no substitute: one from a peer is beyond the
    /// commit index until the log is purged up to it.
    fn verify_end(&self) -> Result<(), ReadError> {
        let Bounds { committed, .. } = self.bounds();
        let end = self.end();
        let Some(committed) = committed.filter(|committed| *committed >= end) else {
            return Ok(());
        };
        let what = match end.checked_sub(1) {
            Some(last) => format!("it ends at entry {last}, but entry {committed} was committed"),
            None => format!("it has no entries, but entry {committed} was committed"),
        };
        Err(OpenError::damaged(&self.path_of(end), what).into())
    }

    /// Checks the chain hash that a file records against its entry or the next one. If both are unreadable, the file is
    /// not blamed.
    fn verify_mark(&self, path: &Path, mark: Mark) -> Result<(), OpenError> {
        let entry = |index| self.entries(index..=index).next().and_then(Result::ok);
        let matches_chain = match (entry(mark.index), entry(mark.index + 1)) {
            (Some(entry), _) => entry.hash == mark.hash && entry.term == mark.term,
            (None, Some(next)) => next.check(&mark.hash).is_ok(),
            // A member has no entries right after it installs a peer's snapshot.
            (None, None) => mark.index + 1 != self.start.0 || mark.hash == self.start.1,
        };
        if matches_chain {
            return Ok(());
        }
        let what = format!("it does not match the hash chain at entry {}", mark.index);
        Err(OpenError::damaged(path, what))
    }
}
