//! Lists agents whose removal is deferred by a limit, and marks them unreachable on request.

use protocol::access::Action;
use protocol::held::{HeldAgent, HeldAgents};
use statemachine::agent::{Agent, GiveUp, Spared};
use statemachine::{AgentId, State};

use super::{Change, OperatorError};
use crate::service::master::Master;
use crate::wire::convert::seconds;

pub(crate) fn list(state: &State) -> Vec<HeldAgent> {
    let write = |agent: &Agent| {
        let limit = match agent.spared? {
            Spared::Recovery => "--recovery-agent-removal-limit",
            Spared::Rate => "--agent-removal-rate-limit",
        };
        Some(HeldAgent {
            agent_id: state.agent_text(agent.id),
            hostname: (*agent.description.hostname).into(),
            limit: limit.to_owned(),
            until: agent.connection.deadline().map_or(0.0, seconds),
            tasks: agent.tasks.len(),
        })
    };
    state.agents.values().filter_map(|agent| write(agent)).collect()
}

/// Marks the comma-separated agents, or all held ones, unreachable. Returns those affected.
pub(crate) async fn mark_unreachable(
    master: &Master,
    change: &Change,
    ids: Option<&str>,
) -> Result<HeldAgents, OperatorError> {
    let (agents, mut held) = {
        let state = master.committed.state();
        let named = ids.map(|names| read_ids(&state, names)).transpose()?;
        let is_held = |agent: &&std::sync::Arc<Agent>| agent.spared.is_some();
        let all = || state.agents.values().filter(is_held).map(|agent| agent.id).collect();
        (named.unwrap_or_else(all), list(&state))
    };
    change.check(Action::MarkAgentsGone, None)?;
    change.submit(master, GiveUp { agents }).await??;
    let state = master.committed.state();
    held.retain(|held| {
        let agent = state.parse_agent(&held.agent_id).and_then(|id| state.agents.get(&id));
        agent.is_none_or(|agent| agent.unreachable_since.is_some())
    });
    Ok(HeldAgents { agents: held })
}

fn read_ids(state: &State, names: &str) -> Result<Vec<AgentId>, OperatorError> {
    let read = |name: &str| {
        let id = state.find_agent(name).filter(|id| state.agents.contains_key(id));
        id.ok_or_else(|| OperatorError::NotFound(format!("No agent found with ID '{name}'")))
    };
    names.split(',').map(read).collect()
}
