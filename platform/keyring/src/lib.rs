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

pub use error::Error;
pub use keyring::{KEYS_MAX, Keyring, ids_in};
pub use zeroize::Zeroizing;
