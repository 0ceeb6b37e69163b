//! Verifies the integrity of all files of a journal.

use std::ops::RangeBounds;
use std::path::Path;

use super::{Bounds, Reader, copy_tail};
use crate::storage::history::Segment;
use crate::storage::snapshot::{self, Named, SnapshotFile};
use crate::storage::store::{check_age, check_member, noted_beside};
use crate::types::chain::Hash;
use crate::types::error::{OpenError, ReadError};
use crate::types::format::Mark;
use crate::types::raft::term_of;

/// What [`Reader::verify`] went through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verified {
    /// How many entries.
    pub entries: u64,
    /// How many snapshots.
    pub snapshots: u64,
    /// The chain at the newest entry.
    pub hash: Hash,
}

impl Reader {
    /// Reads everything once: each entry against the chain, each snapshot against its checksums and
    /// against the chain at its index.
    ///
    /// # Errors
    /// Names the first damaged entry or file.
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

    /// What there is to verify besides the entries: that none is missing at the end, that its master could go on with
    /// the tail, what tells which entries are about what, and the snapshots. Says how many of these there are.
    ///
    /// # Errors
    /// Names the damaged file.
    pub fn verify_files(&self) -> Result<u64, ReadError> {
        self.verify_end()?;
        if self.tail.is_some() {
            // a live master may have written meanwhile
            self.verify_tail().or_else(|_| self.verify_tail())?;
        }
        self.damaged.iter().try_for_each(|path| Segment::open(path).map(drop))?;
        if self.dirs.len() == 1 {
            self.segments.iter().try_for_each(Segment::verify_file)?;
        } else {
            // of files with the same entries who goes through those reads one, and a sound one at that
            self.segments.iter().try_for_each(|segment| self.verify_segment(segment))?;
        }
        for copy in &self.copies {
            match self.verify_segment(copy) {
                // its master has removed it meanwhile
                Err(ReadError::File(error)) if error.is_absence() => {}
                verified => verified?,
            }
        }
        self.verify_snapshots(..)
    }

    /// That the tail is the one which the member had last.
    fn verify_tail(&self) -> Result<(), ReadError> {
        let dir = &*self.dirs[0];
        // a live master writes the tail before all that is compared with it
        noted_beside(dir)?;
        let newest = snapshot::named(dir).map_err(OpenError::io(dir))?.pop();
        let (tail, state) = copy_tail(dir)?;
        check_member(&tail, &state, &self.identity)?;
        let own = self.segments.iter().filter(|it| it.path.parent() == Some(dir));
        check_age(&tail, &state, &own.collect::<Vec<_>>())?;
        let last = state.entries.map(|(_, last)| last).or(state.base()).map(|last| last.index);
        let is_newer = |index| index >= self.end() && Some(index) > last;
        if let Some(((index, _), path)) = newest.filter(|((index, _), _)| is_newer(*index))
            // a damaged one is named later
            && let Ok(snapshot) = SnapshotFile::open(&path)
            && !snapshot.header.is_of_several(self.identity.node)
        {
            let what = format!(
                "it ends before entry {index}, the index of the local snapshot {}",
                path.display()
            );
            return Err(OpenError::damaged(tail.path(), what).into());
        }
        let entries = state.entries.map(|(first, last)| tail.read(first..last.index + 1));
        // a damaged entry says more than the page that it lies in
        tail.check().or_else(|pages| entries.transpose().and(Err(pages.into())))
    }

    fn verify_segment(&self, segment: &Segment) -> Result<(), ReadError> {
        segment.verify()?;
        Ok(self.verify_place(&segment.path, segment.last)?)
    }

    /// That the snapshots with these indexes are as they were written, and of this history. Says how many there are.
    ///
    /// # Errors
    /// Names the damaged file.
    pub fn verify_snapshots(&self, range: impl RangeBounds<u64>) -> Result<u64, ReadError> {
        let mut named = self.snapshots()?;
        named.retain(|((index, _), _)| range.contains(index));
        for named in &named {
            self.verified(named)?;
        }
        named.dedup_by_key(|(position, _)| *position);
        Ok(named.len() as u64)
    }

    /// A snapshot that is as it was written, at the place that its name says, and of this history.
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
        self.verify_place(path, mark)?;
        snapshot.verify().map_err(OpenError::snapshot(path))?;
        Ok(snapshot)
    }

    /// Terms only grow; and an entry that is known to be committed is never replaced by another.
    ///
    /// # Errors
    /// When an entry's term is less than `before`, that of the entry before, or not the one that was committed.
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

    /// All that is known to be committed is there. A snapshot does not make up for it: one that came from a peer, and
    /// that the log is not yet purged up to, goes beyond what is known to be committed.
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

    /// That a file which tells the chain at some entry is of this history, as far as the entry or the one after it
    /// can be read: damage there says nothing of the file.
    fn verify_place(&self, path: &Path, mark: Mark) -> Result<(), OpenError> {
        let entry = |index| self.entries(index..=index).next().and_then(Result::ok);
        let fits = match (entry(mark.index), entry(mark.index + 1)) {
            (Some(entry), _) => entry.hash == mark.hash && entry.term == mark.term,
            (None, Some(next)) => next.check(&mark.hash).is_ok(),
            // right after a snapshot from its peers a member has no entries yet
            (None, None) => mark.index + 1 != self.start.0 || mark.hash == self.start.1,
        };
        if fits {
            return Ok(());
        }
        let what = format!("it does not match the hash chain at entry {}", mark.index);
        Err(OpenError::damaged(path, what))
    }
}
