//! Former names of public items.

use std::path::Path;

use bytes::Bytes;

use crate::{Identity, LeaderContact, serve_closed_entries};

/// Former name of [`LeaderContact`].
#[deprecated(note = "renamed to `LeaderContact`")]
pub type Heard = LeaderContact;

/// Former name of [`serve_closed_entries`].
#[deprecated(note = "renamed to `serve_closed_entries`")]
pub fn lend(dir: &Path, identity: &Identity, request: &[u8]) -> Option<Bytes> {
    serve_closed_entries(dir, identity, request)
}
