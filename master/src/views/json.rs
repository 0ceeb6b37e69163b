//! Serializes views as JSON.

use serde::Serialize;

/// Writes a view. Names are strings and memory takes all, so nothing can fail here.
pub(crate) fn to_vec(view: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(view).unwrap_or_else(|error| {
        tracing::error!(%error, "cannot serialize a response");
        Vec::new()
    })
}
