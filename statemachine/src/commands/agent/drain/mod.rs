//! `DRAIN_AGENT`: stops offers and kills all tasks. The agent is drained once it has no tasks, no containers of
//! removed frameworks and no pending operations.
//!
//! The drain is stored on the agent, not on each task, so any leader resends the kills when the agent
//! re-registers.

pub(crate) mod consent;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use super::gone::mark_agent_gone;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::agent::consent::{DrainConsentResolved, Resolution};
use crate::events::agent::drain::{AgentDrained, AgentDraining};
use crate::model::agent::Agent;
use crate::model::agent::lifecycle::Drain;
use crate::model::state::State;
use crate::model::task::Task;
use crate::types::capability;
use crate::types::id::AgentId;
use crate::types::rejection::Rejection;
use crate::types::status::{Reason, Status, TaskState};

/// `DRAIN_AGENT`. The latest request replaces earlier ones; repeating the request in progress has no effect.
#[derive(Clone, Debug, PartialEq)]
pub struct DrainAgent {
    /// The agent to drain.
    pub agent: AgentId,
    /// Upper bound on each task's kill grace period, in nanoseconds. If unset, each task's own applies.
    pub max_grace_ns: Option<u64>,
    /// Whether the agent is to be marked gone once it is drained.
    pub mark_gone: bool,
}

impl DrainAgent {
    /// Returns the agent, if it can be drained.
    pub fn check<'a>(&self, state: &'a State) -> Result<&'a Agent, Rejection> {
        let Some(agent) = state.agents.get(&self.agent) else {
            return Err(Rejection::AgentUnknown(state.agent_text(self.agent).into()));
        };
        if !agent.description.capabilities.has(capability::agent::AGENT_DRAINING) {
            let name = state.agent_text(self.agent);
            let reason = format!("Agent {name} is not capable of draining (AGENT_DRAINING)");
            return Err(Rejection::Invalid(reason.into()));
        }
        if state.maintenance.agents.contains(&self.agent) {
            let name = state.agent_text(self.agent);
            let reason = format!(
                "Agent {name} is on a machine in the maintenance schedule; use maintenance to drain it, or \
                 remove the machine from the schedule first"
            );
            return Err(Rejection::Invalid(reason.into()));
        }
        Ok(agent)
    }

    /// Starts the drain, unless the same one is in progress.
    fn start(&self, draft: &mut Draft<'_>) {
        let Self { agent: id, max_grace_ns, mark_gone } = *self;
        let drain = draft.state().agents.get(&id).and_then(|agent| agent.drain.as_ref());
        let is_same = |drain: &Drain| {
            drain.runs() && (drain.max_grace_ns, drain.mark_gone) == (max_grace_ns, mark_gone)
        };
        if !drain.is_some_and(is_same) {
            draft.record(AgentDraining { id, max_grace_ns, mark_gone });
        }
    }
}

impl Decide for DrainAgent {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let agent = self.check(draft.state())?.id;
        self.start(draft);
        let asked: Vec<_> = draft.state().consents_on(agent).map(|(id, _)| id).collect();
        for framework in asked {
            let resolution = Resolution::Overridden;
            draft.record(DrainConsentResolved { agent, framework, resolution });
        }
        Ok(Reply::Done)
    }
}

/// Records [`AgentDrained`] for each draining agent that this decision emptied, and marks it gone if requested. Runs at
/// the end of every decision.
pub(crate) fn finish_drains(draft: &mut Draft<'_>) {
    while let Some(id) = draft.state().emptied.get_min().copied() {
        let agent = draft.state().agents.get(&id);
        let mark_gone = agent.and_then(|agent| agent.drain.as_ref()).is_some_and(|it| it.mark_gone);
        draft.record(AgentDrained { id });
        if mark_gone {
            mark_agent_gone(draft, id);
        }
    }
}

impl State {
    /// Returns the effective state of a task: a kill by a drain that marks the agent gone is `TASK_GONE_BY_OPERATOR`
    /// for a partition-aware framework.
    pub(crate) fn state_by_drain(&self, task: &Task, reported: TaskState) -> TaskState {
        let agent = self.agents.get(&task.agent).filter(|agent| agent.is_draining());
        let marks_gone =
            agent.and_then(|it| it.drain.as_ref()).is_some_and(|drain| drain.mark_gone);
        let aware = self.is_partition_aware(task.key.framework);
        if marks_gone && aware && reported == TaskState::Killed {
            TaskState::GoneByOperator
        } else {
            reported
        }
    }

    /// Returns the status to forward to the framework. Kills on a draining agent get `REASON_AGENT_DRAINING`.
    pub(crate) fn status_by_drain(&self, task: &Task, reported: &Arc<Status>) -> Arc<Status> {
        let is_draining = self.agents.get(&task.agent).is_some_and(|agent| agent.is_draining());
        let is_killed = matches!(reported.state, TaskState::Killing | TaskState::Killed);
        if !is_draining || !is_killed {
            return reported.clone();
        }
        Arc::new(Status {
            state: self.state_by_drain(task, reported.state),
            reason: Some(Reason::AGENT_DRAINING),
            ..Status::clone(reported)
        })
    }
}
