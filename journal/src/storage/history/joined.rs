//! Merges the segments of a journal and its archives, which may overlap or have gaps, into one history.

use std::cmp::Reverse;
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};

use super::Segment;
use crate::types::chain::Hash;
use crate::types::error::{OpenError, ReadError};

/// The journal's own segments, and as many archived ones as hold more, by their first entries. Neighbours tell the
/// same history, or have a gap between them.
pub(crate) fn joined(own: Vec<Segment>, archived: Vec<Segment>) -> Result<Vec<Segment>, OpenError> {
    let mut all: Vec<_> = own.into_iter().map(|segment| (segment, true)).collect();
    all.extend(archived.into_iter().map(|segment| (segment, false)));
    // stable: of equal ones the journal's own is first
    all.sort_by_key(|(segment, _)| (segment.first, Reverse(segment.last.index)));
    let mut kept: Vec<Segment> = Vec::new();
    // the one that reaches furthest
    let mut before: Option<Segment> = None;
    for (segment, is_own) in all {
        let is_more = before.as_ref().is_none_or(|it| it.last.index < segment.last.index);
        if let Some(before) = &before {
            check(before, &segment)?;
        }
        if is_more {
            before = Some(segment.clone());
        }
        if is_more || is_own {
            kept.push(segment);
        }
    }
    Ok(kept)
}

/// What neither a segment nor the tail holds, from the first entry on up to the newest of them.
pub(crate) fn gaps(segments: &[Segment], first: u64, tail: Range<u64>) -> Vec<RangeInclusive<u64>> {
    let (mut gaps, mut next) = (Vec::new(), first);
    let mut held: Vec<_> = segments.iter().map(|it| (it.first, it.last.index + 1)).collect();
    held.push((tail.start, tail.end));
    held.sort_unstable();
    for (start, after) in held {
        if start > next {
            gaps.push(next..=start - 1);
        }
        next = next.max(after);
    }
    gaps
}

/// The path of a segment with these entries.
pub(crate) fn path(dir: &Path, first: u64, last: u64) -> PathBuf {
    dir.join(format!("history-{first:020}-{last:020}.redb"))
}

/// Whether two segments, which begin in this order, tell the same history as far as that can be seen.
fn check(before: &Segment, after: &Segment) -> Result<(), OpenError> {
    let is_same = if after.last.index <= before.last.index {
        tells(before, after.last.index, after.last.hash)?
    } else if after.first == before.first {
        before.base == after.base
    } else if after.first <= before.last.index + 1 {
        tells(before, after.first - 1, after.base)?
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

/// Whether `hash` is the chain at an entry of a segment. If that is damaged there nothing speaks against it: who reads
/// the entry finds a sound copy, or says so.
pub(crate) fn tells(segment: &Segment, index: u64, hash: Hash) -> Result<bool, OpenError> {
    if index == segment.last.index {
        return Ok(segment.last.hash == hash);
    }
    match segment.read(index..index + 1) {
        Ok(entries) => Ok(entries.iter().all(|entry| entry.hash == hash)),
        Err(ReadError::File(error)) if !matches!(error, OpenError::Damaged { .. }) => Err(error),
        Err(_) => Ok(true),
    }
}
