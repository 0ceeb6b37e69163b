//! Forwards messages between schedulers and executors. Delivery is best effort, as in Mesos, so they are not
//! journalled (`docs/internals/decisions/state-machine.md#what-is-not-journaled`).

use std::sync::Arc;

use bytes::Bytes;

use crate::commands::draft::{Decide, Draft, Reply};
use crate::model::effect::{Directive, FrameworkMessage};
use crate::types::id::{AgentId, ExecutorId, FrameworkId, Session};
use crate::types::rejection::Rejection;

/// MESSAGE, from a scheduler to an executor.
#[derive(Clone, Debug, PartialEq)]
pub struct MessageExecutor {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The executor's agent; none if the id is not of this cluster.
    pub agent: Option<AgentId>,
    /// The recipient.
    pub executor: ExecutorId,
    /// The message body.
    pub data: Bytes,
}

/// A message from an executor to its scheduler.
#[derive(Clone, Debug, PartialEq)]
pub struct MessageFramework {
    /// The executor's agent.
    pub agent: AgentId,
    /// The session that carried the message.
    pub session: Session,
    /// The framework's wire id.
    pub framework: Arc<str>,
    /// The sender.
    pub executor: ExecutorId,
    /// The message body.
    pub data: Bytes,
}

impl Decide for MessageExecutor {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let directive = Directive::Message {
            framework: self.framework,
            executor: self.executor.clone(),
            data: self.data.clone(),
        };
        if let Some(agent) = self.agent {
            draft.direct(agent, directive);
        }
        Ok(Reply::Done)
    }
}

impl Decide for MessageFramework {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let framework = draft.state().framework_by_wire_id(&self.framework);
        if let Some(framework) = framework.map(|framework| framework.id) {
            let message = FrameworkMessage::Message {
                agent: self.agent,
                executor: self.executor.clone(),
                data: self.data.clone(),
            };
            draft.tell(framework, message);
        }
        Ok(Reply::Done)
    }
}
