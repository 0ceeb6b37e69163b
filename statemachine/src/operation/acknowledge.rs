//! Handles a framework's acknowledgement of a terminal operation status.

use serde::{Deserialize, Serialize};

use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::effect::Effect;
use crate::event::Apply;
use crate::framework::Fate;
use crate::id::{FrameworkId, OperationId, OperationKey};
use crate::rejection::Rejection;
use crate::state::State;
use crate::status::UpdateId;
use crate::time::Time;

/// `ACKNOWLEDGE_OPERATION_STATUS`.
#[derive(Clone, Debug, PartialEq)]
pub struct Acknowledge {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The operation.
    pub operation: OperationId,
    /// The UUID of the status update.
    pub update: UpdateId,
}

/// A framework acknowledged an operation's terminal status, which ends its tracking.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationAcknowledged {
    /// The operation.
    #[serde(rename = "k")]
    pub key: OperationKey,
}

impl Decide for Acknowledge {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        if !draft.state().frameworks.contains_key(&self.framework) {
            return Err(Rejection::FrameworkUnknown);
        }
        let key = OperationKey { framework: self.framework, operation: self.operation.clone() };
        let tracked = draft.state().operations.get(&key);
        if tracked.is_some_and(|it| it.finished_at.is_some() && it.update == self.update) {
            draft.record(OperationAcknowledged { key });
        }
        Ok(Reply::Done)
    }
}

impl Apply for OperationAcknowledged {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        let finished = state.operations.get(&self.key).cloned();
        state.untrack_operation(&self.key);
        if let Some(finished) = finished {
            state.note_outcome(self.key.framework, Fate::OperationFinished(finished));
        }
    }
}
