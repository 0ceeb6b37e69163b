//! An encrypted value.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A value that was encrypted with a key that is not in the journal.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// Identifies the key.
    pub key: u64,
    /// The nonce, the ciphertext and the authentication tag.
    pub bytes: Bytes,
}

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sealed").field("key", &self.key).finish_non_exhaustive()
    }
}
