//! Events that deactivate, drain and reactivate an agent.

use serde::{Deserialize, Serialize};

use crate::events::apply::Apply;
use crate::model::agent::lifecycle::{Drain, DrainState};
use crate::model::effect::{Directive, Effect};
use crate::model::state::State;
use crate::types::id::AgentId;
use crate::types::time::Time;

/// An agent was deactivated and is no longer offered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentDeactivated {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
}

/// An agent was reactivated and is offered again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentReactivated {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
}

impl Apply for AgentDeactivated {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        state.rescind_agent(self.id, effects);
        if let Some(agent) = state.agent_mut(self.id) {
            agent.deactivated = true;
        }
    }
}

impl Apply for AgentReactivated {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        state.emptied.remove(&self.id);
        state.withdraw_consents(self.id, effects);
        let Some(agent) = state.agent_mut(self.id) else { return };
        agent.deactivated = false;
        if agent.drain.take().is_some() {
            state.direct(self.id, Directive::Draining(None), effects);
        }
    }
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
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        state.emptied.remove(&self.id);
        state.withdraw_consents(self.id, effects);
        let drain = state.agent_mut(self.id).and_then(|agent| agent.drain.as_mut());
        if let Some(drain) = drain {
            drain.state = DrainState::Drained;
        }
    }
}
