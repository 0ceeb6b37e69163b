//! Rejects an operation, and notifies the framework if the operation has an id.

use crate::commands::draft::Draft;
use crate::model::framework::outcome::OperationRefused;
use crate::types::id::{OfferId, OperationKey};
use crate::types::status::brief;

/// Records the rejection of an operation.
pub(crate) fn reject(
    draft: &mut Draft<'_>,
    (key, offer): (OperationKey, Option<OfferId>),
    error: &dyn std::fmt::Display,
) {
    draft.record(OperationRefused { key, message: brief(&error.to_string()).into(), offer });
}
