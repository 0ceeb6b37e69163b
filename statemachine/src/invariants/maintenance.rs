//! The maintenance schedule, the affected agents and the inverse offers are consistent.

use std::collections::BTreeSet;

use super::change::Change;
use super::{Violation, ensure};
use crate::model::state::State;

const NAME: &str = "maintenance";

pub(super) fn check(change: &Change<'_>) -> Vec<Violation> {
    let state = change.after;
    let maintenance = &state.maintenance;
    if *maintenance != change.before.maintenance || change.frameworks_gone().next().is_some() {
        return check_all(state);
    }
    let mut violations = Vec::new();
    if !maintenance.machines.is_empty() {
        for agent in change.agents_after() {
            let concerned = maintenance.machines.contains_key(&agent.machine());
            let counted = maintenance.agents.contains(&agent.id);
            ensure(&mut violations, NAME, concerned == counted, || {
                format!("agent {} is on a scheduled machine: {concerned}, not {counted}", agent.id)
            });
        }
    }
    for id in change.agents.iter().filter(|it| it.after.is_none()).map(|it| it.key) {
        ensure(&mut violations, NAME, !maintenance.agents.contains(id), || {
            format!("agent {id} does not exist, but is listed on a scheduled machine")
        });
    }
    violations
}

fn check_all(state: &State) -> Vec<Violation> {
    let mut violations = Vec::new();
    let maintenance = &state.maintenance;
    let named: BTreeSet<_> =
        maintenance.windows.iter().flat_map(|window| &window.machines).collect();
    let kept: BTreeSet<_> = maintenance.machines.keys().collect();
    ensure(&mut violations, NAME, named == kept, || {
        format!("the schedule names {named:?}, but machines are {kept:?}")
    });
    let concerned = state.agents.values().filter(|agent| kept.contains(&agent.machine()));
    let concerned: BTreeSet<_> = concerned.map(|agent| agent.id).collect();
    let counted: BTreeSet<_> = maintenance.agents.iter().copied().collect();
    ensure(&mut violations, NAME, concerned == counted, || {
        format!("agents {concerned:?} are on scheduled machines, not {counted:?}")
    });
    for (key, inverse) in &maintenance.inverse {
        let is_asked = counted.contains(&key.0) || maintenance.consents.contains_key(key);
        let known = is_asked && state.frameworks.contains_key(&key.1);
        ensure(&mut violations, NAME, known, || {
            format!("framework {} has an unexpected inverse offer for agent {}", key.1, key.0)
        });
        let filed = inverse.offer.is_none_or(|offer| maintenance.offers.get(&offer) == Some(key));
        ensure(&mut violations, NAME, filed, || {
            format!("an inverse offer to framework {} about agent {} is not indexed", key.1, key.0)
        });
    }
    for (agent, framework) in maintenance.consents.keys() {
        let known = state.agents.contains_key(agent) && state.frameworks.contains_key(framework);
        ensure(&mut violations, NAME, known, || {
            format!(
                "the drain of agent {agent} waits for framework {framework}, but one of them is removed"
            )
        });
    }
    let outstanding =
        maintenance.inverse.values().filter(|inverse| inverse.offer.is_some()).count();
    ensure(&mut violations, NAME, outstanding == maintenance.offers.len(), || {
        format!(
            "{outstanding} inverse offers are outstanding, but {} are indexed",
            maintenance.offers.len()
        )
    });
    violations
}
