//! Reads the log from the cache or from disk, repairing corrupt segments on the way.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::path::Path;
use std::time::Duration;

use openraft::OptionalSend;
use openraft::storage::RaftLogReader;

use super::log::LogStore;
use crate::runtime;
use crate::storage::history::{Segment, read_batch};

use crate::types::entry::Entry;
use crate::types::error::{OpenError, ReadError, Report};
use crate::types::raft::{RaftEntry, TypeConfig, Vote};

/// The maximum size of the entries in one append. A larger entry is sent alone.
const MAX_FRAME_BYTES: usize = 2 << 20;
/// The delay before unreadable entries are read again for a follower.
const READ_RETRY: Duration = Duration::from_secs(2);
/// How many entries are read from disk at a time.
const READ_AHEAD: u64 = 1024;

/// Entries being collected for a read.
struct EntryBatch {
    entries: Vec<RaftEntry>,
    /// The remaining capacity in bytes.
    capacity: usize,
    /// The index of the next entry.
    next: u64,
}

impl EntryBatch {
    /// Adds the next entry, if capacity remains.
    fn push(&mut self, entry: RaftEntry, bytes: usize) {
        if self.capacity > 0 && entry.log_id.index == self.next {
            self.capacity = self.capacity.saturating_sub(bytes.max(1));
            self.next += 1;
            self.entries.push(entry);
        }
    }
}

impl LogStore {
    /// Reads and verifies a prefix of `range` from one file, at most [`READ_AHEAD`] entries. The result may be empty.
    pub(crate) fn read_disk(&self, range: Range<u64>) -> Result<Vec<Entry>, ReadError> {
        let range = range.start..range.end.min(range.start.saturating_add(READ_AHEAD));
        let found = self.0.history.read(range.clone())?;
        if !found.is_empty() {
            return Ok(found);
        }
        let found = self.0.tail.read(range.clone())?;
        if found.first().is_some_and(|entry| entry.index == range.start) {
            return Ok(found);
        }
        // The entry may have moved from the tail into a segment between the two reads.
        self.0.history.read(range)
    }

    /// Reads entries for a peer: only committed ones, but also from segments that the log does not use.
    pub(crate) fn read_for_peer(&self, range: Range<u64>) -> Result<Vec<Entry>, ReadError> {
        let end = range.end.min(self.committed().map_or(0, |committed| committed.index + 1));
        if range.start >= end {
            return Ok(Vec::new());
        }
        let read = self.read_disk(range.start..end);
        if read.as_ref().is_ok_and(|entries| !entries.is_empty()) {
            return read;
        }
        let unlisted = read_batch(self.dir(), range.start..end)?;
        if unlisted.is_empty() { read } else { Ok(unlisted) }
    }

    /// Returns the data directory.
    pub(crate) fn dir(&self) -> &Path {
        self.0.tail.path().parent().unwrap_or(Path::new("."))
    }

    /// Reads about `max_bytes` of the entries in `range`, and at least one if there is one.
    async fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<RaftEntry>> {
        let next = range.start.max(self.first());
        let mut batch = EntryBatch { entries: Vec::new(), capacity: max_bytes, next };
        while batch.capacity > 0 && batch.next < range.end {
            let before = batch.next;
            self.take_cached(&mut batch, range.end);
            if batch.capacity > 0 && batch.next < range.end {
                for entry in self.read_disk_blocking(batch.next..range.end).await? {
                    let bytes = entry.payload.len();
                    batch.push(entry.to_raft().map_err(io::Error::other)?, bytes);
                }
            }
            if batch.next == before {
                self.expect_none(before)?;
                break;
            }
        }
        Ok(batch.entries)
    }

    fn take_cached(&self, batch: &mut EntryBatch, end: u64) {
        let state = self.state();
        for (entry, bytes) in state.cache.range(batch.next..end) {
            batch.push(entry.clone(), bytes);
            if batch.capacity == 0 {
                break;
            }
        }
    }

    /// Fails if the log should have an entry at `index`.
    fn expect_none(&self, index: u64) -> Result<(), ReadError> {
        let state = self.state();
        let first = state.purged.map_or(0, |mark| mark.index + 1);
        if state.last.is_some_and(|last| (first..=last.index).contains(&index)) {
            let path = self.0.tail.path().to_path_buf();
            return Err(ReadError::Missing { index, path });
        }
        Ok(())
    }

    /// Runs [`read_disk`](Self::read_disk) on a blocking thread. A corrupt segment is repaired first.
    async fn read_disk_blocking(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        let durable_end = self.state().durable_end;
        let range = range.start..range.end.min(durable_end);
        if range.is_empty() {
            return Ok(Vec::new());
        }
        match self.read_on_thread(range.clone()).await? {
            Ok(entries) => Ok(entries),
            Err(error) => {
                let Some(path) = error.segment() else { return Err(error.into()) };
                self.repair_file(path, || Ok(true)).await.map_err(ReadError::from)?;
                Ok(self.read_on_thread(range).await??)
            }
        }
    }

    async fn read_on_thread(&self, range: Range<u64>) -> io::Result<Result<Vec<Entry>, ReadError>> {
        let store = self.clone();
        let read = runtime::spawn_read(move || store.read_disk(range));
        read.await.map_err(io::Error::other)
    }

    /// Verifies the segment at `path`, and rebuilds it if it is missing or corrupt and `is_needed` still holds. Returns
    /// whether it was rebuilt.
    pub(crate) async fn repair_file(
        &self,
        path: &Path,
        is_needed: impl FnOnce() -> Result<bool, OpenError>,
    ) -> Result<bool, OpenError> {
        let _one = self.0.repairing.lock().await;
        let file = path.to_path_buf();
        let read = runtime::spawn_blocking(move || Segment::open(&file)?.verify());
        let (Ok(Err(error)), Some(repairer)) = (read.await, &self.0.repairer) else {
            return Ok(false);
        };
        if !is_needed()? {
            return Ok(false);
        }
        tracing::error!(error = %Report(&error), "a segment is corrupt; repairing it from peers");
        self.0.history.replace(&repairer.rebuild(path).await?);
        Ok(true)
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<RaftEntry>> {
        self.read(to_range(&range), usize::MAX).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<RaftEntry>> {
        // On an error openraft would stop the leader permanently, only because one follower needs a corrupt entry.
        loop {
            match self.read(start..end, MAX_FRAME_BYTES).await {
                Err(error) if self.0.repairer.is_some() => {
                    tracing::error!(%error, start, "cannot read entries for a follower");
                    runtime::sleep(READ_RETRY).await;
                }
                result => return result,
            }
        }
    }

    async fn entries_stream<R>(
        &mut self,
        range: R,
    ) -> impl futures::Stream<Item = io::Result<RaftEntry>> + OptionalSend
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        entries_stream(self.clone(), to_range(&range))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.state().vote)
    }
}

/// Reads a bounded number of bytes at a time, however long the range is.
fn entries_stream(
    store: LogStore,
    range: Range<u64>,
) -> impl futures::Stream<Item = io::Result<RaftEntry>> {
    use futures::stream::{self, StreamExt, TryStreamExt};
    let chunks = stream::try_unfold(range, move |range| {
        let store = store.clone();
        async move {
            if range.is_empty() {
                return Ok::<_, io::Error>(None);
            }
            let entries = store.read(range.clone(), MAX_FRAME_BYTES).await?;
            let Some(last) = entries.last() else {
                return Ok(None);
            };
            let rest = last.log_id.index + 1..range.end;
            Ok(Some((stream::iter(entries).map(Ok), rest)))
        }
    });
    chunks.try_flatten()
}

fn to_range(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end.max(start)
}
