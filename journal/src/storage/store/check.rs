//! Consistency checks that run when the tail is opened, before any write.

use std::borrow::Borrow;

use super::tail::{Tail, TailState};
use crate::storage::history::{self, History, Segment};
use crate::types::chain::Hash;
use crate::types::entry::Entry;
use crate::types::error::{OpenError, ReadError, Report};
use crate::types::format::Mark;

/// How many entries are read at a time.
const READ_AHEAD: u64 = 1024;

/// Checks that the tail continues from the segments, or from `start` if there are none, and that no committed entry is
/// missing.
pub(super) fn check_continuity(
    tail: &Tail,
    state: &TailState,
    history: &History,
    start: Option<Mark>,
) -> Result<(), OpenError> {
    let segments = history.segments();
    check_same(tail, state, &segments)?;
    check_age(tail, state, &segments)?;
    let after = |mark: Mark| mark.index + 1;
    let closed = history.last().or(start).map_or(0, after);
    let end = state.entries.map_or(0, |(_, last)| after(last));
    // This excludes a peer's snapshot whose installation was interrupted.
    let committed = state.committed.map_or(0, |id| id.index + 1);
    let next = match state.entries {
        Some((first, _)) if first > closed => first,
        _ if committed > closed.max(end) => committed,
        _ => return Ok(()),
    };
    Err(history::lost(tail.path(), closed, next - 1))
}

/// Checks that the log has the entry at which a snapshot was taken, or starts right after it, and so has all newer
/// entries.
pub(super) fn check_continues_from(
    tail: &Tail,
    state: &TailState,
    history: &History,
    at: Mark,
) -> Result<(), OpenError> {
    let segments = history.segments();
    let before = match segments.first() {
        Some(first) => first.first.checked_sub(1).map(|index| (index, first.base)),
        None => state.base().map(|mark| (mark.index, mark.hash)),
    };
    let mut ends = segments.iter().map(|it| (it.last.index, it.last.hash)).chain(before);
    let end = ends.find(|(index, _)| *index == at.index).map(|(_, hash)| hash);
    let closed = || history.read(at.index..at.index + 1).ok()?.first().map(|entry| entry.hash);
    let hash = match end.or_else(closed) {
        Some(hash) => Some(hash),
        None => hash_in(tail, at.index)?,
    };
    if hash == Some(at.hash) {
        return Ok(());
    }
    let what = format!("it does not continue from the snapshot at entry {}", at.index);
    Err(OpenError::damaged(tail.path(), what))
}

/// Checks that the tail is not older than a segment: it records entries as committed before they are closed.
pub(crate) fn check_age(
    tail: &Tail,
    state: &TailState,
    own: &[impl Borrow<Segment>],
) -> Result<(), OpenError> {
    let last = state.entries.map(|(_, last)| last.index);
    let purged = state.purged.map(|mark| mark.index);
    let known = state.committed.map(|id| id.index).max(last).max(purged);
    let mut own = own.iter().map(Borrow::borrow);
    let Some(newer) = own.find(|it| Some(it.last.index) > known) else { return Ok(()) };
    let what = format!("it is older than {}, or belongs to another journal", newer.path.display());
    Err(OpenError::damaged(tail.path(), what))
}

/// Verifies the whole tail, so that corruption is found before any write. Returns the size of its entries.
pub(super) fn check_tail(
    tail: &Tail,
    state: &TailState,
    history: &History,
) -> Result<u64, ReadError> {
    let Some((first, last)) = state.entries else {
        return Ok(0);
    };
    let (mut next, mut bytes) = (first, 0);
    while next <= last.index {
        let entries = tail.read(next..next.saturating_add(READ_AHEAD))?;
        if let Some(entry) = entries.first().filter(|entry| entry.index == first)
            && let Some(base) = base_of(first, state, history)?
        {
            let damaged = |source| ReadError::Entry { path: tail.path().to_path_buf(), source };
            entry.check(&base).map_err(damaged)?;
        }
        let missing = || ReadError::Missing { index: next, path: tail.path().to_path_buf() };
        next = entries.last().ok_or_else(missing)?.index + 1;
        bytes += entries.iter().map(Entry::encoded_bytes).sum::<u64>();
    }
    Ok(bytes)
}

/// Returns the hash that the first entry of the tail is chained to.
fn base_of(first: u64, state: &TailState, history: &History) -> Result<Option<Hash>, ReadError> {
    let Some(before) = first.checked_sub(1) else {
        return Ok(Some(Hash::START));
    };
    let mut ends = [state.purged, state.closed, history.last()].into_iter().flatten();
    if let Some(end) = ends.find(|mark| mark.index == before) {
        return Ok(Some(end.hash));
    }
    Ok(history.read(before..first)?.first().map(|entry| entry.hash))
}

/// Checks that the tail and the segments agree on the entries that both hold.
pub(crate) fn check_same(
    tail: &Tail,
    state: &TailState,
    own: &[impl Borrow<Segment>],
) -> Result<(), OpenError> {
    let (Some((first, _)), Some(committed)) = (state.entries, state.committed) else {
        return Ok(());
    };
    let shared = own.iter().map(Borrow::borrow).rev().find_map(|segment| {
        let index = segment.last.index.min(committed.index);
        (index >= first && segment.contains(index)).then_some((segment, index))
    });
    let Some((segment, index)) = shared else { return Ok(()) };
    match hash_in(tail, index)? {
        Some(hash) if history::has_hash_at(segment, index, hash)? => Ok(()),
        _ => {
            let what = format!("its history diverges from {}", segment.path.display());
            Err(OpenError::damaged(tail.path(), what))
        }
    }
}

/// Returns the chain hash at an entry of the tail, if present.
pub(crate) fn hash_in(tail: &Tail, index: u64) -> Result<Option<Hash>, OpenError> {
    let entries = tail.read(index..index + 1).map_err(|error| match error {
        ReadError::File(error) => error,
        error => OpenError::damaged(tail.path(), Report(&error).to_string()),
    })?;
    Ok(entries.first().map(|entry| entry.hash))
}
