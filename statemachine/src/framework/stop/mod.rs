//! Frees a removed framework's resources when an agent reports that its containers have stopped.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::effect::Effect;
use crate::event::Apply;
use crate::id::{AgentId, FrameworkId, Session};
use crate::rejection::Rejection;
use crate::state::State;
use crate::time::Time;

/// An agent's report that a framework that it was told to shut down has no containers left. It is sent once per
/// shutdown directive; if it is lost, the next registration carries the same information.
#[derive(Clone, Debug, PartialEq)]
pub struct Stopped {
    /// The reporting agent.
    pub agent: AgentId,
    /// The session that carried the report.
    pub session: Session,
    /// The framework's wire id.
    pub framework: Arc<str>,
}

/// A removed framework's containers on an agent stopped, which frees their resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkStopped {
    /// The framework's number.
    #[serde(rename = "i")]
    pub id: FrameworkId,
    /// The agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
}

impl Decide for Stopped {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        let agent = state.agents.get(&self.agent);
        let agent = agent.filter(|agent| agent.session() == Some(self.session));
        let id = state.framework_ids.get(&self.framework).copied();
        let id = id.filter(|id| agent.is_some_and(|agent| agent.lingering.contains_key(id)));
        if let Some(id) = id {
            draft.record(FrameworkStopped { id, agent: self.agent });
        }
        Ok(Reply::Done)
    }
}

impl Apply for FrameworkStopped {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        state.settle(self.agent, self.id);
    }
}

#[cfg(test)]
mod tests;
