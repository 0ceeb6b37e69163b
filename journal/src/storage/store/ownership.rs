//! Rejects a tail that is stale or belongs to another member.

use std::path::Path;

use super::tail::{Tail, TailState};
use super::write_marker::read_marker_file;
use crate::storage::identity::Identity;
use crate::types::error::OpenError;

/// Checks that a tail belongs to this member, if both name an incarnation.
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

/// Checks that the tail in `dir` includes the member's last write. A copy taken from a running master may not.
pub(super) fn check_newest(dir: &Path, tail: &Tail, state: &TailState) -> Result<(), OpenError> {
    let last_write = match read_marker_file(dir) {
        // The writer replaces a corrupt marker.
        Err(OpenError::Damaged { .. }) => None,
        last_write => last_write?,
    };
    if last_write.is_none_or(|last_write| last_write <= state.write) {
        return Ok(());
    }
    let what = "older than this member's last write";
    Err(OpenError::OtherTail { tail: tail.path().into(), what })
}
