//! The errors of a keyring.

use std::io;
use std::path::PathBuf;

/// Why a key or a value is unavailable. The message never contains either.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The value was sealed with a key that the keyring lacks.
    #[error(
        "the master lacks the encryption key {0:016x}; add the exported keys with `mesolith secret key import FILE`"
    )]
    UnknownKey(u64),
    /// The value was changed, or sealed for another purpose.
    #[error("the encrypted value is corrupt")]
    Corrupt,
    /// This line of a text is not a key.
    #[error("line {0} is not a key; expected the output of `mesolith secret key export`")]
    Malformed(usize),
    /// The keyring is full.
    #[error("a master can have at most {0} encryption keys")]
    Full(usize),
    /// The system's random number generator failed.
    #[error("cannot generate random bytes")]
    Random,
    /// A key file cannot be read or written.
    #[error("cannot access {}: {cause}", path.display())]
    File { path: PathBuf, cause: io::Error },
}
