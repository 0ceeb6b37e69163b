//! `DRAIN_AGENT`: stops offers and kills all tasks. The agent is drained once it has no tasks, no containers of
//! removed frameworks and no pending operations.
//!
//! The drain is stored on the agent, not on each task, so any leader resends the kills when the agent
//! re-registers.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Agent;
use super::gone::mark_agent_gone;
use crate::capability;
use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::effect::{Directive, Effect};
use crate::event::Apply;
use crate::id::AgentId;
use crate::rejection::Rejection;
use crate::state::State;
use crate::status::{Reason, Status, TaskState};
use crate::task::Task;
use crate::time::Time;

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

/// An agent's drain, in progress or finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    /// The drain's progress.
    #[serde(rename = "s")]
    pub state: DrainState,
    /// Upper bound on the tasks' kill grace periods, in nanoseconds.
    #[serde(rename = "g", default, skip_serializing_if = "Option::is_none")]
    pub max_grace_ns: Option<u64>,
    /// Whether the agent is marked gone once it is drained.
    #[serde(rename = "m", default, skip_serializing_if = "std::ops::Not::not")]
    pub mark_gone: bool,
    /// When the operator requested the drain.
    #[serde(rename = "t")]
    pub started_at: Time,
}

/// The progress of a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrainState {
    /// The agent still has an active task, an unacknowledged terminal update, a pending operation or a container of a
    /// removed framework.
    #[serde(rename = "r")]
    Draining,
    /// The agent is empty.
    #[serde(rename = "d")]
    Drained,
}

/// An agent started draining.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentDraining {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// Upper bound on the tasks' kill grace periods, in nanoseconds.
    #[serde(rename = "g", default, skip_serializing_if = "Option::is_none")]
    pub max_grace_ns: Option<u64>,
    /// Whether the agent is marked gone once it is drained.
    #[serde(rename = "m", default, skip_serializing_if = "std::ops::Not::not")]
    pub mark_gone: bool,
}

/// A draining agent became empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentDrained {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
}

impl Drain {
    /// Returns whether the drain is still in progress.
    pub fn runs(&self) -> bool {
        self.state == DrainState::Draining
    }
}

impl Agent {
    /// Returns whether the agent is draining.
    pub fn is_draining(&self) -> bool {
        self.drain.as_ref().is_some_and(Drain::runs)
    }

    /// Returns whether the agent is draining and has become empty.
    pub(crate) fn is_emptied(&self) -> bool {
        self.is_draining()
            && self.tasks.is_empty()
            && self.operations.is_empty()
            && self.lingering.is_empty()
    }
}

impl Decide for DrainAgent {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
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
        let runs = agent.drain.as_ref().filter(|drain| drain.runs());
        let same = |drain: &Drain| {
            (drain.max_grace_ns, drain.mark_gone) == (self.max_grace_ns, self.mark_gone)
        };
        if runs.is_some_and(same) {
            return Ok(Reply::Done);
        }
        draft.record(AgentDraining {
            id: self.agent,
            max_grace_ns: self.max_grace_ns,
            mark_gone: self.mark_gone,
        });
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
    /// Queues a draining agent for the transition to drained if it is now empty. Call after removing a task, an
    /// operation or lingering resources.
    pub(crate) fn note_emptied(&mut self, agent: AgentId) {
        if self.agents.get(&agent).is_some_and(|agent| agent.is_emptied()) {
            self.emptied.insert(agent);
        }
    }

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

impl Apply for AgentDraining {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        state.rescind_agent(self.id, effects);
        let Some(agent) = state.agent_mut(self.id) else {
            return;
        };
        agent.deactivated = true;
        agent.drain = Some(Drain {
            state: DrainState::Draining,
            max_grace_ns: self.max_grace_ns,
            mark_gone: self.mark_gone,
            started_at: at,
        });
        let (tasks, drain) = (agent.tasks.clone(), agent.drain.clone());
        state.direct(self.id, Directive::Draining(drain), effects);
        state.note_emptied(self.id);
        for task in tasks.iter().filter_map(|key| state.tasks.get(key)) {
            let directive = state.kill_directive(task).filter(|_| !task.state.is_terminal());
            if let Some(directive) = directive {
                state.direct(self.id, directive, effects);
            }
        }
    }
}

impl Apply for AgentDrained {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        state.emptied.remove(&self.id);
        let drain = state.agent_mut(self.id).and_then(|agent| agent.drain.as_mut());
        if let Some(drain) = drain {
            drain.state = DrainState::Drained;
        }
    }
}

#[cfg(test)]
mod tests;
