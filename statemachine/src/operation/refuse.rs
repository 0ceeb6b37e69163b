//! Rejects an operation, and notifies the framework if the operation has an id.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{OperationState, OperationUpdate};
use crate::draft::Draft;
use crate::effect::{Effect, FrameworkMessage};
use crate::event::Fold;
use crate::framework::Fate;
use crate::id::{OfferId, OperationKey};
use crate::state::State;
use crate::status::brief;
use crate::time::Time;

/// An operation was not carried out (semantics 87, 91).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationRefused {
    /// The operation, which is not followed.
    #[serde(rename = "k")]
    pub key: OperationKey,
    /// Why.
    #[serde(rename = "m")]
    pub message: Arc<str>,
    /// One of the offers that it was asked for on; none in old events, and if no offer of the cluster was named.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
}

/// Says why an operation, asked for on an offer, is not carried out.
pub(crate) fn refuse(
    draft: &mut Draft<'_>,
    (key, offer): (OperationKey, Option<OfferId>),
    why: &dyn std::fmt::Display,
) {
    draft.record(OperationRefused { key, message: brief(&why.to_string()).into(), offer });
}

impl OperationRefused {
    /// What its framework hears.
    pub(crate) fn message(&self) -> FrameworkMessage {
        FrameworkMessage::OperationUpdated(OperationUpdate {
            message: Some(self.message.clone()),
            ..OperationUpdate::plain(self.key.operation.clone(), OperationState::Error)
        })
    }
}

impl Fold for OperationRefused {
    fn fold(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        state.note_outcome(self.key.framework, Fate::OperationRefused(self.clone()));
        state.tell(self.key.framework, self.message(), effects);
    }
}
