//! Decodes entries in order, with read-ahead threads for long ranges.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use std::{thread, vec};

use ::journal::{Entries, Entry, Kind, ReadError, Reader};
use scheduler_core::Record;
use statemachine::{Batch, Time};

use crate::journal::{Journal, JournalError};
use crate::place::Place;

/// Entries per unit of work of a read-ahead thread.
const CHUNK: u64 = 1024;
/// Maximum number of threads. More would decode faster than the consumer can apply.
const THREADS: usize = 4;
/// Maximum number of decoded chunks queued per thread.
const QUEUED_CHUNKS: usize = 2;

/// A decoded entry.
#[derive(Debug)]
pub struct Decoded {
    pub place: Place,
    pub kind: Kind,
    /// Has no records for internal Raft entries.
    pub batch: Batch,
}

/// An entry, and the built-in scheduler's events in it.
pub type Item = Result<(Decoded, Vec<Record>), JournalError>;

/// An iterator over decoded entries. Stops after the first error other than a gap.
#[derive(Debug)]
pub enum Decoding<'a> {
    /// Decodes on the calling thread.
    Here(&'a Reader, Entries<'a>),
    /// Decodes on read-ahead threads.
    Ahead(Ahead),
    /// A read has failed.
    Failed,
}

/// Receives chunks from the read-ahead threads in round-robin order.
#[derive(Debug)]
pub struct Ahead {
    reader: Arc<Reader>,
    /// The entries not yet received.
    rest: Range<u64>,
    threads: Vec<Receiver<Vec<Item>>>,
    chunk: vec::IntoIter<Item>,
}

impl Journal {
    /// Decodes the retained entries in `range`.
    pub fn decoded(&self, range: RangeInclusive<u64>) -> Decoding<'_> {
        let end = self.last().map_or(0, |last| last.min(*range.end()) + 1);
        let count = end.saturating_sub(*range.start());
        let is_complete = *range.start() >= self.first() && self.reader.gaps().is_empty();
        if self.reads_ahead && count > CHUNK && is_complete {
            return Decoding::Ahead(Ahead::new(&self.reader, *range.start()..end));
        }
        Decoding::Here(&self.reader, self.reader.entries(range))
    }
}

impl Ahead {
    fn new(reader: &Arc<Reader>, range: Range<u64>) -> Self {
        let count = thread::available_parallelism().map_or(1, |it| it.get().min(THREADS)) as u64;
        let threads = (0..count).map(|place| {
            let (sender, receiver) = mpsc::sync_channel(QUEUED_CHUNKS);
            let (reader, range) = (Arc::clone(reader), range.clone());
            let decode = move || {
                let mut from = range.start + place * CHUNK;
                while from < range.end {
                    // The consumer has stopped reading.
                    if sender.send(decode_chunk(&reader, from, range.end)).is_err() {
                        break;
                    }
                    from += count * CHUNK;
                }
            };
            // If the thread cannot start, the consumer decodes its chunks itself.
            drop(thread::Builder::new().name("decode".into()).spawn(decode));
            receiver
        });
        let threads = threads.collect();
        Self { reader: Arc::clone(reader), rest: range, threads, chunk: Vec::new().into_iter() }
    }

    fn next(&mut self) -> Option<Item> {
        while self.chunk.as_slice().is_empty() && !self.rest.is_empty() {
            let Range { start, end } = self.rest;
            let chunk = self.threads[0].recv();
            self.threads.rotate_left(1);
            let chunk = chunk.unwrap_or_else(|_| decode_chunk(&self.reader, start, end));
            self.chunk = chunk.into_iter();
            self.rest.start = end.min(start + CHUNK);
        }
        self.chunk.next()
    }
}

impl Iterator for Decoding<'_> {
    type Item = Result<Decoded, JournalError>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_with_scheduler()?.map(|(decoded, _)| decoded))
    }
}

impl Decoding<'_> {
    /// Pairs each entry with the built-in scheduler's events in it.
    pub fn with_records(mut self) -> impl Iterator<Item = Item> {
        std::iter::from_fn(move || self.next_with_scheduler())
    }

    pub(crate) fn next_with_scheduler(&mut self) -> Option<Item> {
        let next = match self {
            Self::Here(reader, entries) => Some(decode(reader, entries.next()?)),
            Self::Ahead(ahead) => ahead.next(),
            Self::Failed => None,
        };
        if matches!(&next, Some(Err(error)) if !error.is_gap()) {
            *self = Self::Failed;
        }
        next
    }
}

fn decode_chunk(reader: &Reader, start: u64, end: u64) -> Vec<Item> {
    // Also read the preceding entry, to verify the hash chain of the first one.
    let before = start.saturating_sub(1).max(reader.bounds().first);
    let entries = reader.entries(before..end.min(start + CHUNK));
    let is_before = |entry: &Entry| entry.index < start;
    let entries = entries.filter(|entry| !entry.as_ref().is_ok_and(is_before));
    entries.map(|entry| decode(reader, entry)).collect()
}

fn decode(reader: &Reader, entry: Result<Entry, ReadError>) -> Item {
    let Entry { index, term, kind, payload, .. } = entry?;
    let (batch, records) = match kind {
        Kind::Normal => {
            let entry = scheduler::stored::entry(&payload);
            let entry = entry.map_err(|source| JournalError::Batch { index, source })?;
            (entry.cluster, entry.scheduler)
        }
        Kind::Blank | Kind::Membership => (Batch { at: Time(0), records: Vec::new() }, Vec::new()),
    };
    let committed = reader.bounds().committed.is_some_and(|committed| index <= committed);
    Ok((Decoded { place: Place { index, term, committed }, kind, batch }, records))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Step, story, written};

    #[test]
    fn read_ahead_returns_the_same_entries() {
        let mut batches = story();
        let last = batches[batches.len() - 1].clone();
        batches.extend((0..CHUNK * 5).map(|_| last.clone()));
        let dir = written(batches.into_iter().map(Step::Batch).collect());
        let here = Journal::open(dir.path()).expect("a journal");
        let ahead = Journal::open_with(dir.path(), &[]).expect("a journal");
        let end = here.last().expect("entries");
        let all = |journal: &Journal, range: RangeInclusive<u64>| -> Vec<_> {
            let decoded = journal.decoded(range).map(|it| it.expect("readable"));
            decoded.map(|it| (it.place, it.kind, it.batch)).collect()
        };
        for range in [0..=u64::MAX, 7..=end, 1..=CHUNK, 1..=CHUNK + 1, 3..=2 * CHUNK + 2, end..=end]
        {
            assert_eq!(all(&here, range.clone()), all(&ahead, range.clone()), "{range:?}");
        }
        assert!(matches!(ahead.decoded(0..=u64::MAX), Decoding::Ahead(_)));
        let mut some = ahead.decoded(0..=u64::MAX);
        assert!(some.next().is_some(), "the threads must exit when the reader is dropped");
    }
}
