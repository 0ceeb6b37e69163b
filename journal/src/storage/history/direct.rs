//! Reads entries directly from segment files, including those outside the open log.

use std::ops::Range;
use std::path::Path;

use super::{Segment, paths, range_in_name};
use crate::types::chain::Hash;
use crate::types::entry::Entry;
use crate::types::error::OpenError;

/// Reads the first entries of `range` from one file. Returns none if no file has an intact first entry.
pub(crate) fn read_unlisted(dir: &Path, range: Range<u64>) -> Result<Vec<Entry>, OpenError> {
    let segments = containing(dir, range.start)?;
    let mut read = segments.iter().filter_map(|segment| segment.read(range.clone()).ok());
    Ok(read.next().unwrap_or_default())
}

/// Returns the chain hash at an entry.
pub(crate) fn hash_at(dir: &Path, index: u64) -> Result<Option<Hash>, OpenError> {
    let hash = |segment: &Segment| match segment.last {
        last if last.index == index => Some(last.hash),
        _ => segment.read(index..index + 1).ok()?.first().map(|entry| entry.hash),
    };
    Ok(containing(dir, index)?.iter().find_map(hash))
}

/// Opens the readable segments that contain `index`.
fn containing(dir: &Path, index: u64) -> Result<Vec<Segment>, OpenError> {
    let mut paths = paths(dir)?;
    paths.retain(|path| {
        range_in_name(path).is_some_and(|(first, last)| (first..=last).contains(&index))
    });
    Ok(paths.iter().filter_map(|path| Segment::open(path).ok()).collect())
}

/// Reads the first entries of `range` for a peer. Entries in closed segments are always committed.
pub(crate) fn read_batch(dir: &Path, range: Range<u64>) -> Result<Vec<Entry>, OpenError> {
    const ENTRIES_MAX: u64 = 1024;
    let range = range.start..range.end.min(range.start.saturating_add(ENTRIES_MAX));
    if range.is_empty() { Ok(Vec::new()) } else { read_unlisted(dir, range) }
}
