//! Formats the differences between versions of a service.

use routes::types::FieldChange;

/// Formats one difference between two versions.
pub(super) fn change(change: &FieldChange) -> String {
    format!("{}: {} -> {}", change.path, change.from, change.to)
}
