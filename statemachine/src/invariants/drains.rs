//! A draining agent is not offered, and becomes drained in the decision that empties it.

use std::collections::BTreeSet;

use super::change::Change;
use super::{Violation, ensure};
use crate::model::state::State;
use crate::types::changes::{changes, moved};
use crate::types::id::AgentId;

const NAME: &str = "drains";

pub(super) fn check(change: &Change<'_>) -> Vec<Violation> {
    let (before, after) = (change.before, change.after);
    let mut ids: BTreeSet<AgentId> = change.agents.iter().map(|it| *it.key).collect();
    ids.extend(moved(Some(&before.emptied), Some(&after.emptied)));
    ids.extend(changes(&before.gone_agents, &after.gone_agents).map(|it| it.key));
    let mut violations = Vec::new();
    for id in ids {
        check_agent(after, id, &mut violations);
    }
    violations
}

fn check_agent(state: &State, id: AgentId, violations: &mut Vec<Violation>) {
    let agent = state.agents.get(&id);
    let emptied = agent.is_some_and(|agent| state.is_emptied(agent));
    ensure(violations, NAME, emptied == state.emptied.contains(&id), || {
        format!("agent {id} is empty: {emptied}, but the index disagrees")
    });
    let Some(agent) = agent else { return };
    ensure(violations, NAME, agent.drain.is_none() || agent.deactivated, || {
        format!("agent {id} is draining but not deactivated")
    });
    let is_drained = agent.drain.as_ref().is_some_and(|drain| !drain.runs());
    ensure(violations, NAME, !is_drained || state.tasks_holding(agent).next().is_none(), || {
        format!("agent {id} is drained and has tasks {:?}", agent.tasks)
    });
    ensure(violations, NAME, !state.gone_agents.contains_key(&id), || {
        format!("agent {id} is gone and registered")
    });
}
