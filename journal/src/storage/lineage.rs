//! The files that distinguish a recovered quorum from the one that it superseded.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use tokio::sync::watch;

use super::identity::{with_checksum, without_checksum, write_durably};
use crate::types::error::OpenError;
use crate::types::fault::Fault;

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

/// Stops a journal whose quorum must not run again.
#[derive(Clone)]
pub(crate) struct Supersession {
    pub(crate) fault: Fault,
    pub(crate) reason: watch::Sender<Option<String>>,
}

impl Supersession {
    /// Records the first reason in `dir`, and publishes it.
    pub(crate) fn report(&self, dir: &Path, reason: &str) {
        if self.reason.borrow().is_some() {
            return;
        }
        if let Err(error) = write_durably(&dir.join(SUPERSEDED), reason.as_bytes()) {
            tracing::warn!(%error, "cannot mark the work directory as superseded");
        }
        self.fault.report_superseded(reason);
        self.reason.send_replace(Some(reason.to_owned()));
    }
}

pub(crate) fn clear_superseded(dir: &Path) -> io::Result<()> {
    let path = dir.join(SUPERSEDED);
    match fs::remove_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| durable_file::sync_parent(&path)),
    }
}

/// Fails with the recorded reason if the quorum of `dir` was superseded.
pub(crate) fn reject_superseded(dir: &Path) -> Result<(), OpenError> {
    let Ok(reason) = fs::read(dir.join(SUPERSEDED)) else { return Ok(()) };
    Err(OpenError::Raft { dir: dir.into(), what: String::from_utf8_lossy(&reason).into_owned() })
}
