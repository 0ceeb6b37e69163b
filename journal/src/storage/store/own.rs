//! Rejects a tail that is stale or belongs to another member.

use std::path::Path;

use super::tail::{Tail, TailState};
use super::written::noted_beside;
use crate::storage::identity::Identity;
use crate::types::error::OpenError;

/// That a tail belongs to this member, as far as both say.
pub(crate) fn check_member(
    tail: &Tail,
    state: &TailState,
    member: &Identity,
) -> Result<(), OpenError> {
    let named = state.incarnation.as_ref().unwrap_or(&member.incarnation);
    if *named == member.incarnation || member.incarnation.is_empty() {
        return Ok(());
    }
    Err(OpenError::OtherTail { tail: tail.path().into(), what: "the file of another member" })
}

/// That nothing was written to the tail in `dir` after what it has. A copy that was made while its master ran may lack some.
pub(super) fn check_newest(dir: &Path, tail: &Tail, state: &TailState) -> Result<(), OpenError> {
    let noted = match noted_beside(dir) {
        // the next write brings another
        Err(OpenError::Damaged { .. }) => None,
        noted => noted?,
    };
    if noted.is_none_or(|noted| noted <= state.write) {
        return Ok(());
    }
    let what = "older than this member's last write";
    Err(OpenError::OtherTail { tail: tail.path().into(), what })
}
