//! Lingering resources belong to a removed framework, on an agent that reports when the framework stops.

use super::change::Change;
use super::{Violation, ensure};
use crate::model::agent::Agent;
use crate::model::state::State;
use crate::types::changes::changes;

const NAME: &str = "lingering";

pub(super) fn check(change: &Change<'_>) -> Vec<Violation> {
    let (before, after) = (change.before, change.after);
    let mut violations = Vec::new();
    // A new framework or wire id cannot affect existing entries, so only reused ones require a full check.
    let is_reused = change
        .frameworks
        .iter()
        .any(|it| it.before.is_none() && it.key.0 < before.cluster.frameworks);
    let renamed = changes(&before.framework_ids, &after.framework_ids);
    if is_reused || renamed.into_iter().any(|it| it.before.is_some()) {
        after.agents.values().for_each(|agent| check_agent(after, agent, &mut violations));
    } else {
        change.agents_after().for_each(|agent| check_agent(after, agent, &mut violations));
    }
    violations
}

fn check_agent(state: &State, agent: &Agent, violations: &mut Vec<Violation>) {
    for (framework, lingering) in &agent.lingering {
        let is_removed = !state.frameworks.contains_key(framework);
        let named = state.framework_ids.get(&lingering.wire_id) == Some(framework);
        ensure(violations, NAME, is_removed && named, || {
            format!("framework {framework} lingers on agent {} but has not been removed", agent.id)
        });
        ensure(violations, NAME, agent.description.tells_stops, || {
            format!("agent {} cannot report that framework {framework} has stopped", agent.id)
        });
    }
}
