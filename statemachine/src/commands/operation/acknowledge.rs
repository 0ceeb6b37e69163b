//! Handles a framework's acknowledgement of a terminal operation status.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::operation::OperationAcknowledged;
use crate::types::id::{FrameworkId, OperationId, OperationKey};
use crate::types::rejection::Rejection;
use crate::types::status::UpdateId;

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
