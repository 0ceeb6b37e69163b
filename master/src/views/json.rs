//! Serializes views as JSON.

use serde::Serialize;

/// Serializes a view. This cannot fail: keys are strings, and the output is in memory.
pub(crate) fn to_vec(view: &impl Serialize) -> Vec<u8> {
    let mut output = Vec::new();
    append(&mut output, view);
    output
}

pub(super) fn append(output: &mut Vec<u8>, view: &impl Serialize) {
    if let Err(error) = serde_json::to_writer(output, view) {
        tracing::error!(%error, "cannot serialize a response");
    }
}
