//! Frees a removed framework's resources when an agent reports that its containers have stopped.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::framework::removal::FrameworkStopped;
use crate::types::id::{AgentId, Session};
use crate::types::rejection::Rejection;

/// An agent's report that a framework that it was ordered to shut down has no containers left. It is sent once per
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
