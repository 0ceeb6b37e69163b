//! The keys that encrypt values before they enter the journal.
//!
//! Each master keeps its keys beside its journal, one file per key. A key is never deleted, so that old backups stay
//! readable. The journal records only which key seals new values.
#![forbid(unsafe_code)]

mod error;
mod key;
mod keyring;
#[cfg(test)]
mod tests;

use std::fmt::Write;

pub use error::Error;
pub use keyring::{KEYS_MAX, Keyring, ids_in};
pub use zeroize::Zeroizing;

/// Returns the SHA-256 hash of a configuration file in lowercase hexadecimal, by which definitions name it.
pub fn digest(content: &[u8]) -> String {
    let hash = ring::digest::digest(&ring::digest::SHA256, content);
    hash.as_ref().iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
