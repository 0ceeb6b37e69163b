//! Each offer is listed by exactly one active framework and one active agent.

use std::collections::BTreeSet;

use imbl::OrdSet;

use super::change::Change;
use super::{Violation, ensure};
use crate::model::state::State;
use crate::types::changes::moved;
use crate::types::id::OfferId;

const NAME: &str = "offers";

pub(super) fn check(change: &Change<'_>) -> Vec<Violation> {
    let state = change.after;
    let mut ids: BTreeSet<OfferId> = change.offers.iter().map(|it| *it.key).collect();
    let mut listed =
        |before: Option<&OrdSet<OfferId>>, after: Option<&OrdSet<OfferId>>, active: bool| {
            ids.extend(moved(before, after));
            // An inactive framework or agent must have no offers.
            ids.extend(after.filter(|_| !active).into_iter().flatten());
        };
    for it in &change.frameworks {
        let [before, after] = [it.before, it.after].map(|it| it.map(|framework| &framework.offers));
        listed(before, after, it.after.is_some_and(|it| it.connection.is_active()));
    }
    for it in &change.agents {
        let [before, after] = [it.before, it.after].map(|it| it.map(|agent| &agent.offers));
        listed(before, after, it.after.is_some_and(|it| it.is_active()));
    }
    let mut violations = Vec::new();
    let (numbered, before) = (state.cluster.offers, change.before.cluster.offers);
    ensure(&mut violations, NAME, numbered >= before, || {
        format!("the offer counter decreased from {before} to {numbered}")
    });
    for id in ids {
        check_offer(state, id, &mut violations);
    }
    check_lists(change, &mut violations);
    violations
}

fn check_offer(state: &State, id: OfferId, violations: &mut Vec<Violation>) {
    let Some(offer) = state.offers.get(&id) else { return };
    ensure(violations, NAME, id.0 < state.cluster.offers, || {
        format!("offer {id} has a number that was never assigned")
    });
    ensure(violations, NAME, !offer.resources.is_empty(), || format!("offer {id} offers nothing"));
    let framework = state.frameworks.get(&offer.framework);
    let held = framework.is_some_and(|it| it.offers.contains(&id) && it.connection.is_active());
    ensure(violations, NAME, held, || {
        format!("offer {id} is not held by an active framework {}", offer.framework)
    });
    let agent = state.agents.get(&offer.agent);
    let made = agent.is_some_and(|it| it.offers.contains(&id) && it.is_active());
    ensure(violations, NAME, made, || {
        format!("offer {id} does not belong to an active agent {}", offer.agent)
    });
}

/// Checks that frameworks and agents list only their own existing offers.
fn check_lists(change: &Change<'_>, violations: &mut Vec<Violation>) {
    let state = change.after;
    let old = || change.offers.iter().filter_map(|it| it.before);
    let by_frameworks = change.frameworks.iter().flat_map(|it| {
        let [before, after] = [it.before, it.after].map(|it| it.map(|framework| &framework.offers));
        moved(before, after).into_iter().map(|id| (*it.key, *id))
    });
    for (framework, id) in by_frameworks.chain(old().map(|offer| (offer.framework, offer.id))) {
        let lists = state.frameworks.get(&framework).is_some_and(|it| it.offers.contains(&id));
        let is_own = state.offers.get(&id).is_some_and(|offer| offer.framework == framework);
        ensure(violations, NAME, !lists || is_own, || {
            format!("framework {framework} lists offer {id}, which it does not hold")
        });
    }
    let by_agents = change.agents.iter().flat_map(|it| {
        let [before, after] = [it.before, it.after].map(|it| it.map(|agent| &agent.offers));
        moved(before, after).into_iter().map(|id| (*it.key, *id))
    });
    for (agent, id) in by_agents.chain(old().map(|offer| (offer.agent, offer.id))) {
        let lists = state.agents.get(&agent).is_some_and(|it| it.offers.contains(&id));
        let is_own = state.offers.get(&id).is_some_and(|offer| offer.agent == agent);
        ensure(violations, NAME, !lists || is_own, || {
            format!("agent {agent} lists offer {id}, which belongs to another agent")
        });
    }
}
