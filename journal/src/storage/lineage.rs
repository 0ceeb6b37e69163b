//! The files that distinguish a recovered quorum from the one that it superseded.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use super::identity::{sync_dir, with_checksum, without_checksum, write_durably};
use crate::types::error::OpenError;

/// Holds the Raft term in which the latest recovery started.
const RECOVERY: &str = "recovery";
/// Holds the reason why this directory's quorum must not run again.
const SUPERSEDED: &str = "superseded";

/// Returns the term of the latest recovery, or 0. A corrupt file counts as absent; the leader supplies the term again.
pub(crate) fn recovery_term(dir: &Path) -> u64 {
    let content = fs::read_to_string(dir.join(RECOVERY)).unwrap_or_default();
    without_checksum(&content).and_then(|term| term.parse().ok()).unwrap_or(0)
}

pub(crate) fn save_recovery_term(dir: &Path, term: u64) -> io::Result<()> {
    write_durably(&dir.join(RECOVERY), with_checksum(&term.to_string()).as_bytes())
}

pub(crate) fn mark_superseded(dir: &Path, reason: &str) -> io::Result<()> {
    write_durably(&dir.join(SUPERSEDED), reason.as_bytes())
}

pub(crate) fn clear_superseded(dir: &Path) -> io::Result<()> {
    let path = dir.join(SUPERSEDED);
    match fs::remove_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_dir(&path)),
    }
}

/// Fails with the recorded reason if the quorum of `dir` was superseded.
pub(crate) fn reject_superseded(dir: &Path) -> Result<(), OpenError> {
    let Ok(reason) = fs::read(dir.join(SUPERSEDED)) else { return Ok(()) };
    Err(OpenError::Raft { dir: dir.into(), what: String::from_utf8_lossy(&reason).into_owned() })
}
