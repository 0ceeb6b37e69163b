//! Merges the segments of a journal and its archives, which may overlap or have gaps, into one history.

use std::cmp::Reverse;
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};

use super::Segment;
use crate::types::chain::Hash;
use crate::types::error::{OpenError, ReadError};

/// Returns the journal's own segments plus the archived ones that add entries, ordered by first entry. Neighbours
/// either agree on the hash chain or have a gap between them.
pub(crate) fn joined(own: Vec<Segment>, archived: Vec<Segment>) -> Result<Vec<Segment>, OpenError> {
    let mut all: Vec<_> = own.into_iter().map(|segment| (segment, true)).collect();
    all.extend(archived.into_iter().map(|segment| (segment, false)));
    // The sort is stable, so the journal's own segment precedes an equal archived one.
    all.sort_by_key(|(segment, _)| (segment.first, Reverse(segment.last.index)));
    let mut kept: Vec<Segment> = Vec::new();
    // The segment that ends last so far.
    let mut before: Option<Segment> = None;
    for (segment, is_own) in all {
        let extends = before.as_ref().is_none_or(|it| it.last.index < segment.last.index);
        if let Some(before) = &before {
            check(before, &segment)?;
        }
        if extends {
            before = Some(segment.clone());
        }
        if extends || is_own {
            kept.push(segment);
        }
    }
    Ok(kept)
}

/// Returns the ranges from `first` on that neither a segment nor the tail holds.
pub(crate) fn gaps(segments: &[Segment], first: u64, tail: Range<u64>) -> Vec<RangeInclusive<u64>> {
    let (mut gaps, mut next) = (Vec::new(), first);
    let mut ranges: Vec<_> = segments.iter().map(|it| (it.first, it.last.index + 1)).collect();
    ranges.push((tail.start, tail.end));
    ranges.sort_unstable();
    for (start, after) in ranges {
        if start > next {
            gaps.push(next..=start - 1);
        }
        next = next.max(after);
    }
    gaps
}

/// Returns the path of the segment with these entries.
pub(crate) fn path(dir: &Path, first: u64, last: u64) -> PathBuf {
    dir.join(format!("history-{first:020}-{last:020}.redb"))
}

/// Checks that two segments, ordered by first entry, agree on the hash chain where they touch or overlap.
fn check(before: &Segment, after: &Segment) -> Result<(), OpenError> {
    let is_same = if after.last.index <= before.last.index {
        has_hash_at(before, after.last.index, after.last.hash)?
    } else if after.first == before.first {
        before.base == after.base
    } else if after.first <= before.last.index + 1 {
        has_hash_at(before, after.first - 1, after.base)?
    } else {
        true
    };
    if is_same {
        return Ok(());
    }
    let (before, after) = (before.path.clone(), after.path.clone());
    if before.parent() == after.parent() {
        let what = format!("it does not follow {}", before.display());
        return Err(OpenError::Damaged { path: after, what });
    }
    Err(OpenError::Apart { one: before, other: after })
}

/// Returns whether a segment has `hash` at `index`. A corrupt entry counts as a match: its reader finds an intact copy
/// or reports the corruption.
pub(crate) fn has_hash_at(segment: &Segment, index: u64, hash: Hash) -> Result<bool, OpenError> {
    if index == segment.last.index {
        return Ok(segment.last.hash == hash);
    }
    match segment.read(index..index + 1) {
        Ok(entries) => Ok(entries.iter().all(|entry| entry.hash == hash)),
        Err(ReadError::File(error)) if !matches!(error, OpenError::Damaged { .. }) => Err(error),
        Err(_) => Ok(true),
    }
}
