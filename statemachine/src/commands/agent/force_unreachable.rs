//! Lets an operator mark agents unreachable when a removal limit has deferred that.

use super::prune::trim_unreachable;
use super::unreachable::mark_unreachable;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::types::id::AgentId;
use crate::types::rejection::Rejection;

/// Marks unreachable those of these agents whose removal was deferred. Agents that have re-registered in the meantime
/// are unaffected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GiveUp {
    /// The agents to mark unreachable.
    pub agents: Vec<AgentId>,
}

impl Decide for GiveUp {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        if let Some(unknown) = self.agents.iter().find(|id| !state.agents.contains_key(*id)) {
            return Err(Rejection::AgentUnknown(state.agent_text(*unknown).into()));
        }
        for id in &self.agents {
            let agent = draft.state().agents.get(id);
            if agent.is_some_and(|agent| agent.spared.is_some()) {
                mark_unreachable(draft, *id);
            }
        }
        trim_unreachable(draft);
        Ok(Reply::Done)
    }
}
