//! Removes an agent that unregisters or whose machine goes down.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::terminate_tasks::{Termination, end_tasks};
use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::effect::{Directive, Effect, OperatorMessage};
use crate::event::Apply;
use crate::id::{AgentId, Session};
use crate::rejection::Rejection;
use crate::state::State;
use crate::status::{Reason, TaskState};
use crate::time::Time;

/// An agent's request to leave the cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Unregister {
    /// The unregistering agent.
    pub agent: AgentId,
    /// The session that carried the request.
    pub session: Session,
}

/// An agent left the cluster. Its id is never reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentUnregistered {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// Whether a new agent replaced it.
    #[serde(rename = "r", default, skip_serializing_if = "std::ops::Not::not")]
    pub replaced: bool,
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

impl Apply for AgentUnregistered {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        if self.replaced {
            state.agent_counts.replaced += 1;
        } else {
            state.agent_counts.unregistered += 1;
        }
        state.dismiss(self.id, effects);
        effects.push(Effect::Operators(OperatorMessage::AgentRemoved(self.id)));
    }
}
