//! ACKNOWLEDGE: a framework acknowledges a status update.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::task::status::TaskAcknowledged;
use crate::model::effect::Directive;
use crate::types::id::{AgentId, FrameworkId, TaskId, TaskKey};
use crate::types::rejection::Rejection;
use crate::types::status::UpdateId;

/// ACKNOWLEDGE.
#[derive(Clone, Debug, PartialEq)]
pub struct Acknowledge {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The named agent; none if the id is not of this cluster.
    pub agent: Option<AgentId>,
    /// The task.
    pub task: TaskId,
    /// The update.
    pub update: UpdateId,
}

impl Decide for Acknowledge {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        let Some(framework) = state.frameworks.get(&self.framework) else {
            return Err(Rejection::FrameworkUnknown);
        };
        let key = TaskKey { framework: self.framework, task: self.task.clone() };
        // With another agent, the call refers to another task that may have had the same id.
        let named = state.tasks.get(&key).filter(|task| self.agent == Some(task.agent));
        let pending = named.and_then(|task| task.pending.as_ref());
        if pending.and_then(|pending| pending.update) == Some(self.update) {
            draft.record(TaskAcknowledged { key, update: self.update });
            return Ok(Reply::Done);
        }
        // Forwarded, because only the agent knows whether it still waits for this acknowledgement.
        let directive = Directive::Acknowledge {
            framework: framework.wire_id.clone(),
            task: self.task.clone(),
            update: self.update,
        };
        if let Some(agent) = self.agent {
            draft.direct(agent, directive);
        }
        Ok(Reply::Done)
    }
}
