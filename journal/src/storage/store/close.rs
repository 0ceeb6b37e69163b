//! Moves the oldest entries of the tail into a segment.

use std::io;
use std::ops::Range;
use std::sync::PoisonError;

use super::log::LogStore;
use crate::runtime;
use crate::types::entry::Entry;
use crate::types::error::ReadError;
use crate::types::format::Mark;
use crate::types::raft::log_id;

/// How many entries leave the tail in one transaction: 20 ms of the writer's time.
const TRIM_ENTRIES: usize = 10_000;

/// How many entries are read while the cache is locked.
const CACHE_READ_ENTRIES: usize = 1024;

/// How much stays cached after a segment is closed, for followers that are slightly behind.
const CACHED_AFTER_CLOSE_BYTES: usize = 4 << 20;

impl LogStore {
    /// Moves the oldest entries of the tail, up to `end`, into a segment of about `limit` bytes. Returns `false` if
    /// they amount to less than `enough` bytes.
    pub(crate) async fn close(&self, end: u64, limit: u64, enough: u64) -> io::Result<bool> {
        let store = self.clone();
        let close = runtime::spawn_blocking(move || store.write_segment(end, limit, enough));
        let Some((ends, bytes)) = close.await.map_err(io::Error::other)?? else {
            return Ok(false);
        };
        for end in ends {
            self.trim(end).await?;
        }
        self.record_closed(bytes);
        Ok(true)
    }

    /// Reads a prefix of `range` that is on disk, from the cache if possible.
    fn read_durable(&self, range: Range<u64>) -> Result<Vec<Entry>, ReadError> {
        let cached: Vec<_> = {
            let state = self.state();
            let durable = range.start..range.end.min(state.durable_end);
            state.cache.chained(durable).take(CACHE_READ_ENTRIES).collect()
        };
        if cached.is_empty() { self.read_disk(range) } else { Ok(cached) }
    }

    /// Writes the segment. Returns the marks at which to trim the tail in steps, and the size of the closed entries.
    fn write_segment(
        &self,
        end: u64,
        limit: u64,
        enough: u64,
    ) -> io::Result<Option<(Vec<Mark>, u64)>> {
        // Each segment must start where the previous one ends.
        let _one = self.0.closing.lock().unwrap_or_else(PoisonError::into_inner);
        let Some((base, first)) = self.tail_start() else { return Ok(None) };
        let (entries, bytes) =
            take(first..end.saturating_add(1), limit, |it| self.read_durable(it))?;
        let Some(last) = entries.last().filter(|_| bytes >= enough) else { return Ok(None) };
        self.history().close(base, &entries).map_err(io::Error::other)?;
        self.record_committed(log_id(last.term, last.index));
        self.state().cache.shrink_to(CACHED_AFTER_CLOSE_BYTES, last.index + 1);
        let steps = entries.chunks(TRIM_ENTRIES).filter_map(<[Entry]>::last);
        Ok(Some((steps.map(Entry::mark).collect(), bytes)))
    }
}

/// Reads the first entries of `range`, until `limit` bytes are reached.
fn take(
    range: Range<u64>,
    limit: u64,
    read: impl Fn(Range<u64>) -> Result<Vec<Entry>, ReadError>,
) -> Result<(Vec<Entry>, u64), ReadError> {
    let (mut entries, mut bytes, mut next) = (Vec::new(), 0, range.start);
    while next < range.end && bytes < limit {
        let found = read(next..range.end)?;
        let Some(last) = found.last() else { break };
        next = last.index + 1;
        for entry in found {
            if bytes < limit {
                bytes += entry.encoded_bytes();
                entries.push(entry);
            }
        }
    }
    Ok((entries, bytes))
}
