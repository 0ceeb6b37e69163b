//! Removes an agent that unregisters or whose machine goes down.

use std::sync::Arc;

use super::terminate_tasks::{Termination, end_tasks};
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::agent::removal::AgentUnregistered;
use crate::model::effect::Directive;
use crate::types::id::{AgentId, Session};
use crate::types::rejection::Rejection;
use crate::types::status::{Reason, Source, Status, TaskState};

/// An agent's request to leave the cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Unregister {
    /// The unregistering agent.
    pub agent: AgentId,
    /// The session that carried the request.
    pub session: Session,
}

/// As in Mesos, partition-aware frameworks also receive `TASK_LOST`.
pub(super) const LEFT: Termination = Termination {
    aware: (TaskState::Lost, Reason::AGENT_REMOVED),
    unaware: (TaskState::Lost, Reason::AGENT_REMOVED),
    message: "Agent has left the cluster",
};

/// The status of tasks on a machine that goes down for maintenance.
const DOWN: Termination =
    Termination { message: "Agent's machine is down for maintenance", ..LEFT };

impl Status {
    /// Returns whether the master ended the task because its machine went down for maintenance. Mesos has no reason code for that.
    pub fn is_lost_to_maintenance(&self) -> bool {
        self.source == Source::Master && self.message.as_deref() == Some(DOWN.message)
    }
}

impl Decide for Unregister {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let agent = draft.state().agents.get(&self.agent).cloned();
        let name = || -> Arc<str> { draft.state().agent_text(self.agent).into() };
        let agent = agent.ok_or_else(|| Rejection::AgentUnknown(name()))?;
        if agent.session() != Some(self.session) {
            return Err(Rejection::AgentNotConnected(name()));
        }
        end_tasks(draft, self.agent, &LEFT);
        draft.record(AgentUnregistered { id: self.agent, replaced: false });
        Ok(Reply::Done)
    }
}

/// Shuts down and removes an agent whose machine goes down for maintenance.
pub(crate) fn shut_down_for_maintenance(draft: &mut Draft<'_>, id: AgentId) {
    end_tasks(draft, id, &DOWN);
    let name = draft.state().agent_text(id);
    let reason = format!("the machine of agent {name} is down for maintenance").into();
    draft.direct(id, Directive::Leave { reason: Rejection::AgentDismissed(reason) });
    draft.record(AgentUnregistered { id, replaced: false });
}
