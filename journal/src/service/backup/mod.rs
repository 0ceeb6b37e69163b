//! Backup and disaster recovery.
//!
//! A backup is a consistent copy of a data directory, plus a marker file that stops a member from starting on it.
//! Recovery turns a backup, or the directory of a surviving member, into a new quorum of one.

mod recovery;
mod source;
mod staging;

use std::io::{self, Read};
use std::path::{Path, PathBuf};

pub use recovery::{Recovery, recover, restore};
pub use source::BackupSource;
use staging::StagingDir;

use crate::reader::{Bounds, Reader};
use crate::storage::envelope;
use crate::types::error::{OpenError, ReadError};

/// Marks a directory as a backup. It comes last in the stream, so it also shows that the stream is complete.
const MARKER: &str = "backup";

/// How much of a journal is copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupScope {
    /// The current state and all retained history.
    Full,
    /// The newest snapshot and the entries after it.
    WithoutHistory,
}

/// Why a backup or recovery failed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The destination would be overwritten.
    #[error("{0} is not empty; choose a new or empty directory")]
    NotEmpty(PathBuf),
    /// The stream is truncated or is not a backup.
    #[error("cannot receive the backup")]
    Stream(#[source] io::Error),
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] OpenError),
    /// Verification found corruption.
    #[error(transparent)]
    Corrupt(#[from] ReadError),
}

/// Saves the output of [`BackupSource::write_to`] in `dir`, which must be new or empty, and verifies it.
///
/// # Errors
/// When the stream is incomplete or corrupt, or `dir` cannot be written. No files are left behind.
pub fn save_backup(
    stream: impl Read,
    dir: &Path,
    scope: BackupScope,
) -> Result<Bounds, BackupError> {
    let staging = StagingDir::create(dir)?;
    for entry in tar::Archive::new(stream).entries().map_err(BackupError::Stream)? {
        let mut entry = entry.map_err(BackupError::Stream)?;
        let name = entry.path().map_err(BackupError::Stream)?.into_owned();
        staging.add(&name, &mut entry).map_err(BackupError::Stream)?;
    }
    if !staging.path().join(MARKER).exists() {
        return Err(BackupError::Stream(io::ErrorKind::UnexpectedEof.into()));
    }
    let bounds = envelope::verify_staged(staging.path(), || {
        recovery::limit_history(staging.path(), scope)?;
        let reader = Reader::open(staging.path())?;
        reader.verify()?;
        Ok::<_, BackupError>(reader.bounds())
    })?;
    staging.commit()?;
    Ok(bounds)
}

/// Fails for a backup: a member started on it would have forgotten its later votes and acknowledgements.
pub(super) fn reject_backup(dir: &Path) -> Result<(), OpenError> {
    if !dir.join(MARKER).is_file() {
        return Ok(());
    }
    let what = "is a backup; create a work directory from it with `mesolith backup restore`";
    Err(OpenError::Settings(format!("{} {what}", dir.display())))
}
