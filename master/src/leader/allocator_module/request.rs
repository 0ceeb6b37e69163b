//! Builds an allocator module's request from the difference between two states.

use std::collections::BTreeMap;

use modules::api::{self, AllocateRequest};
use statemachine::agent::Agent;
use statemachine::allocator::{Allocate, changed_between};
use statemachine::framework::Framework;
use statemachine::resources::{Name, Quantities, Scalar};
use statemachine::{AgentId, Connection, Role, State, Time};

use crate::wire::convert;

/// Describes the changes since `previous`, or the whole state.
pub(super) fn build(
    previous: Option<&State>,
    state: &State,
    cycle: &Allocate,
    now: Time,
) -> AllocateRequest {
    let (empty, reset) = (State::default(), previous.is_none());
    let previous = previous.unwrap_or(&empty);
    let has_new_roles =
        reset || previous.weights != state.weights || previous.quotas != state.quotas;
    let mut request = AllocateRequest {
        reset,
        roles: has_new_roles.then(|| roles(state)),
        total: scalars(state.book.total.amounts()),
        candidates: candidates(state, cycle, now),
        time_ms: now.0,
        ..AllocateRequest::default()
    };
    let (agents, frameworks) = changed_between(previous, state);
    for id in agents {
        match state.agents.get(&id) {
            Some(changed) => request.agents.push(agent(state, changed)),
            None => request.removed_agents.push(previous.agent_text(id)),
        }
    }
    for id in frameworks {
        if let Some(changed) = state.frameworks.get(&id) {
            request.frameworks.push(framework(state, changed));
        } else if let Some(removed) = previous.frameworks.get(&id) {
            request.removed_frameworks.push(removed.wire_id.to_string());
        }
    }
    request
}

fn candidates(state: &State, cycle: &Allocate, now: Time) -> Vec<String> {
    let free = &state.book.free;
    let mut ids: Vec<AgentId> = match &cycle.agents {
        Some(agents) => agents.iter().copied().filter(|id| free.contains_key(id)).collect(),
        None => free.keys().copied().collect(),
    };
    ids.retain(|id| state.agents.get(id).is_some_and(|agent| agent.is_active()));
    // A varying start keeps a cycle that ends early from always missing the same agents.
    let start = (now.0 as usize).checked_rem(ids.len()).unwrap_or_default();
    ids.rotate_left(start);
    ids.into_iter().map(|id| state.agent_text(id)).collect()
}

fn agent(state: &State, agent: &Agent) -> api::Agent {
    let (info, free) = (convert::agent::info(agent), agent.free());
    api::Agent {
        id: state.agent_text(agent.id),
        hostname: agent.description.hostname.to_string(),
        attributes: info.attributes,
        domain: info.domain,
        active: agent.is_active(),
        total: scalars(Quantities::of(&agent.total).amounts()),
        free: scalars(Quantities::of(&free).amounts()),
        free_reserved: convert::resources::write(
            &free.filtered(|it| !it.reservations.is_empty()),
            None,
        ),
    }
}

fn framework(state: &State, framework: &Framework) -> api::Framework {
    let subscription = |role: &Role| {
        let held = state.book.held.of(&(framework.id, role.clone()));
        api::Subscription {
            role: role.to_string(),
            suppressed: framework.suppressed.contains(role),
            allocated: scalars(held.into_iter().flat_map(|it| it.quantities.amounts())),
        }
    };
    api::Framework {
        id: framework.wire_id.to_string(),
        info: Some(convert::framework::write(framework)),
        connected: framework.session().is_some(),
        reconnecting: matches!(framework.connection, Connection::Awaited { .. }),
        roles: framework.description.roles.iter().map(subscription).collect(),
    }
}

fn roles(state: &State) -> api::Roles {
    let role = |name: &Role| {
        let quota = state.quotas.get(name).cloned().unwrap_or_default();
        let weight =
            state.weights.get(name).map_or(1.0, |thousandths| *thousandths as f64 / 1000.0);
        (
            name.to_string(),
            api::Role {
                weight,
                guarantees: scalars(quota.guarantees),
                limits: scalars(quota.limits),
            },
        )
    };
    api::Roles { by_name: state.weights.keys().chain(state.quotas.keys()).map(role).collect() }
}

fn scalars(amounts: impl IntoIterator<Item = (Name, Scalar)>) -> BTreeMap<String, f64> {
    amounts.into_iter().map(|(name, amount)| (name.to_string(), amount.to_f64())).collect()
}
