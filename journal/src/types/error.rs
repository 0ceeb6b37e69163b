//! Errors from opening and reading a journal.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use crate::types::entry::EntryError;
use crate::types::format::{OtherFormat, PACKED_FORMAT, range_in_name};

/// Why a journal, or one of its files, could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The settings contradict each other.
    #[error("invalid journal settings: {0}")]
    Settings(String),
    /// The directory or a file in it cannot be read or written.
    #[error("cannot access {path}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// Another process has this directory open.
    #[error("{0} is in use by another process")]
    InUse(PathBuf),
    /// A directory that is not empty and holds no journal.
    #[error("{0} is not empty and holds no journal")]
    Foreign(PathBuf),
    /// A directory without a journal.
    #[error("{0} holds no journal")]
    Missing(PathBuf),
    /// An archive without segments.
    #[error("{0} is not an archive: it contains no journal segments")]
    Unclosed(PathBuf),
    /// A member's directory lacks the file with its vote and acknowledged entries.
    #[error(
        "{0} has lost tail.redb, which holds this member's newest entries and its vote; starting without it \
         could lose committed entries. Replace this member with `mesolith quorum replace`"
    )]
    TailLost(PathBuf),
    /// The tail is not the member's latest.
    #[error(
        "{tail} is {what}, so it lacks this member's votes and acknowledged entries. Restore the file as it \
         was when the member stopped, or replace this member with `mesolith quorum replace`"
    )]
    OtherTail {
        /// The tail.
        tail: PathBuf,
        /// A description of the file that was found.
        what: &'static str,
    },
    /// An archive or snapshot does not belong to the journal.
    #[error("{one} and {other} belong to different histories")]
    Apart {
        /// A file of one history.
        one: PathBuf,
        /// A file of the other history.
        other: PathBuf,
    },
    /// Segments are missing.
    #[error("{0} is missing (the range may have spanned several files)")]
    Lost(PathBuf),
    /// Segments are missing, and no peer supplies their entries.
    #[error(
        "{path} is missing (the range may have spanned several files) and its entries were committed. Restore \
         it from an archive or a copy, or replace this member with `mesolith quorum replace` ({why})"
    )]
    Irreplaceable {
        /// The file.
        path: PathBuf,
        /// Why the peers could not supply them.
        why: String,
    },
    /// Entries between the segments and the tail are missing.
    #[error(
        "no file holds entries {first} to {last}, which precede {tail}: they are lost, or the tail belongs to \
         another journal"
    )]
    Ahead {
        /// The tail.
        tail: PathBuf,
        /// The first missing entry.
        first: u64,
        /// The last missing entry.
        last: u64,
    },
    /// A file has a format that this version does not read.
    #[error("{path} has journal format {found}; this version reads formats up to {expected}")]
    Format {
        /// The file.
        path: PathBuf,
        /// The file's format.
        found: u32,
        /// The format this version reads.
        expected: u32,
    },
    /// A corrupt file.
    #[error("{path} is corrupt: {what}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        what: String,
    },
    /// The directory belongs to a different member.
    #[error("{dir} belongs to node {found}, not to node {expected}")]
    OtherNode {
        /// The data directory.
        dir: PathBuf,
        /// The node it belongs to.
        found: u64,
        /// The configured node.
        expected: u64,
    },
    /// openraft failed to start.
    #[error("cannot start the journal in {dir}: {what}")]
    Raft {
        /// The data directory.
        dir: PathBuf,
        /// openraft's error.
        what: String,
    },
}

impl OpenError {
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        |source| Self::Io { path, source }
    }

    pub(crate) fn redb<E: Into<redb::Error>>(path: &Path) -> impl FnOnce(E) -> Self {
        let path = path.to_path_buf();
        |error| match error.into() {
            redb::Error::Io(error) if no_database(&error) => {
                Self::damaged(&path, error.to_string())
            }
            redb::Error::Io(source) => Self::Io { path, source },
            redb::Error::DatabaseAlreadyOpen => Self::InUse(path),
            other => Self::Damaged { path, what: other.to_string() },
        }
    }

    /// Converts an error from reading a snapshot.
    pub(crate) fn snapshot(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        |error| match error.get_ref().and_then(|error| error.downcast_ref()) {
            Some(OtherFormat(found)) => {
                Self::Format { path, found: *found, expected: PACKED_FORMAT }
            }
            None => Self::Damaged { path, what: error.to_string() },
        }
    }

    /// Returns whether the error is a missing file.
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }

    pub(crate) fn damaged(path: &Path, what: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_path_buf(), what: what.into() }
    }
}

/// Returns whether redb could read the file but found no database in it.
fn no_database(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    // A truncated file makes redb read beyond its end, which it reports as invalid input.
    error.raw_os_error().is_none()
        && matches!(error.kind(), InvalidData | InvalidInput | UnexpectedEof)
}

/// Why entries could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// A corrupt entry.
    #[error("cannot read {path}")]
    Entry {
        /// The file that holds it.
        path: PathBuf,
        /// Which entry, and what is wrong.
        #[source]
        source: EntryError,
    },
    /// An expected entry is missing.
    #[error("entry {index} is missing from {path}")]
    Missing {
        /// The entry.
        index: u64,
        /// The file that should hold it.
        path: PathBuf,
    },
    /// The history begins after the requested entry.
    #[error("entry {index} was pruned: the history begins at {first}")]
    Purged {
        /// The requested entry.
        index: u64,
        /// The first retained entry.
        first: u64,
    },
    /// Neither the journal nor an archive holds these entries.
    #[error("no file holds entries {first} to {last}")]
    Gap {
        /// The first missing entry.
        first: u64,
        /// The last missing entry.
        last: u64,
    },
    /// The file could not be read.
    #[error(transparent)]
    File(#[from] OpenError),
}

impl ReadError {
    /// Returns the corrupt file, if the error concerns one.
    pub(crate) fn path(&self) -> Option<&Path> {
        match self {
            Self::Entry { path, .. }
            | Self::Missing { path, .. }
            | Self::File(OpenError::Damaged { path, .. }) => Some(path),
            Self::Purged { .. } | Self::Gap { .. } | Self::File(_) => None,
        }
    }

    /// Returns the missing or corrupt segment, if the error concerns one.
    pub(crate) fn segment(&self) -> Option<&Path> {
        let lost = match self {
            Self::File(error @ OpenError::Io { path, .. }) if error.is_not_found() => Some(&**path),
            _ => None,
        };
        lost.or(self.path()).filter(|path| range_in_name(path).is_some())
    }
}

/// Formats an error with its chain of sources.
pub(crate) struct Report<'a>(pub(crate) &'a dyn std::error::Error);

impl fmt::Display for Report<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)?;
        let mut source = self.0.source();
        while let Some(error) = source {
            write!(f, ": {error}")?;
            source = error.source();
        }
        Ok(())
    }
}

impl From<ReadError> for io::Error {
    fn from(error: ReadError) -> Self {
        Self::other(error)
    }
}
