//! The error of keys, certificates and their files.

use std::io;
use std::path::PathBuf;

/// Why a key or a certificate cannot be created, read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read, or has invalid content.
    #[error("cannot read {}: {}", .0.display(), .1)]
    Read(PathBuf, io::Error),
    /// A file or directory cannot be written.
    #[error("cannot write {}: {}", .0.display(), .1)]
    Write(PathBuf, io::Error),
    /// A key is invalid or unsupported.
    #[error("cannot create a certificate: {0}")]
    Issue(#[from] rcgen::Error),
    /// A certificate or key is malformed.
    #[error("cannot use a certificate: {0}")]
    Invalid(String),
}
