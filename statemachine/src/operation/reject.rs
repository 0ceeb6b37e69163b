//! Rejects an operation, and notifies the framework if the operation has an id.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{OperationState, OperationUpdate};
use crate::draft::Draft;
use crate::effect::{Effect, FrameworkMessage};
use crate::event::Apply;
use crate::framework::Fate;
use crate::id::{OfferId, OperationKey};
use crate::state::State;
use crate::status::brief;
use crate::time::Time;

/// An operation was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationRefused {
    /// The operation, which is not tracked.
    #[serde(rename = "k")]
    pub key: OperationKey,
    /// The error message.
    #[serde(rename = "m")]
    pub message: Arc<str>,
    /// One of the offers of the ACCEPT call; none in old events, or if the call named no offer of this cluster.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
}

/// Records the rejection of an operation.
pub(crate) fn reject(
    draft: &mut Draft<'_>,
    (key, offer): (OperationKey, Option<OfferId>),
    error: &dyn std::fmt::Display,
) {
    draft.record(OperationRefused { key, message: brief(&error.to_string()).into(), offer });
}

impl OperationRefused {
    /// Returns the status update for the framework.
    pub(crate) fn message(&self) -> FrameworkMessage {
        FrameworkMessage::OperationUpdated(OperationUpdate {
            message: Some(self.message.clone()),
            ..OperationUpdate::plain(self.key.operation.clone(), OperationState::Error)
        })
    }
}

impl Apply for OperationRefused {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        state.note_outcome(self.key.framework, Fate::OperationRefused(self.clone()));
        state.tell(self.key.framework, self.message(), effects);
    }
}
