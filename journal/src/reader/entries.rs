//! Iterates over entries and verifies their hash chain.

use std::collections::VecDeque;
use std::ops::Range;

use super::Reader;
use crate::types::chain::Hash;
use crate::types::entry::{Entry, EntryError};
use crate::types::error::{OpenError, ReadError};

/// How many entries are read at a time.
const READ_AHEAD: u64 = 4096;

/// Iterates over entries; see [`Reader::entries`].
#[derive(Debug)]
pub struct Entries<'a> {
    reader: &'a Reader,
    next: u64,
    end: u64,
    read: VecDeque<Entry>,
    /// Hash of the entry before `next`, once known.
    previous: Option<Hash>,
    /// Set after a corrupt page is found, to identify the unreadable entry.
    one_by_one: bool,
}

impl<'a> Entries<'a> {
    pub(super) fn new(reader: &'a Reader, Range { start, end }: Range<u64>) -> Self {
        let read = VecDeque::new();
        Self { reader, next: start, end, read, previous: None, one_by_one: false }
    }

    /// Drains the entries that were read ahead.
    pub(super) fn drain_buffered(&mut self) -> impl Iterator<Item = Entry> {
        self.read.drain(..)
    }

    fn read_more(&mut self) -> Result<(), ReadError> {
        let first = self.reader.bounds().first;
        if self.next < first {
            return Err(ReadError::Purged { index: self.next, first });
        }
        if let Some(gap) = self.reader.gaps.iter().find(|gap| gap.contains(&self.next)) {
            let (first, last) = (*gap.start(), *gap.end());
            (self.next, self.previous) = (last + 1, None);
            return Err(ReadError::Gap { first, last });
        }
        let ahead = if self.one_by_one { 1 } else { READ_AHEAD };
        let end = self.end.min(self.next.saturating_add(ahead));
        let entries = match self.reader.read(self.next..end) {
            Err(ReadError::File(OpenError::Damaged { .. })) if end > self.next + 1 => {
                self.one_by_one = true;
                return self.read_more();
            }
            Err(ReadError::File(OpenError::Damaged { path, what })) => {
                let what = format!("cannot read entry {}: {what}", self.next);
                return Err(OpenError::Damaged { path, what }.into());
            }
            read => read?,
        };
        let Some(entry) = entries.first().filter(|entry| entry.index == self.next) else {
            return Err(ReadError::Missing {
                index: self.next,
                path: self.reader.path_of(self.next),
            });
        };
        let at_start = (self.next == first).then(|| self.reader.base());
        if let Some(previous) = self.previous.or(at_start) {
            let damaged = |source: EntryError| ReadError::Entry {
                path: self.reader.path_of(self.next),
                source,
            };
            entry.check(&previous).map_err(damaged)?;
        }
        self.previous = entries.last().map(|entry| entry.hash);
        self.next += entries.len() as u64;
        self.read = entries.into();
        Ok(())
    }
}

impl Iterator for Entries<'_> {
    type Item = Result<Entry, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.read.is_empty()
            && self.next < self.end
            && let Err(error) = self.read_more()
        {
            if !matches!(error, ReadError::Gap { .. }) {
                self.end = self.next;
            }
            return Some(Err(error));
        }
        self.read.pop_front().map(Ok)
    }
}
