//! Finds agents on which more resources must be freed before a framework accepts an offer.

use std::collections::BTreeSet;

use super::candidate::{CandidateAgents, is_enough};
use super::free_resources::FreeResources;
use super::trace::Obstacle;
use super::tree::Client;
use crate::model::context::Context;
use crate::model::state::State;
use crate::types::id::AgentId;
use crate::types::resources::{Name, Quantities, amount_of};

/// Returns those of `agents` whose free resources are below the minimum of a framework that the idle agent would
/// satisfy.
pub(super) fn below_minimum(
    state: &State,
    context: &Context,
    agents: &BTreeSet<AgentId>,
) -> BTreeSet<AgentId> {
    let roster = &state.book.roster;
    if agents.is_empty() || !roster.has_minimums() {
        return BTreeSet::new();
    }
    let client = |role, id| Some(Client::new(state.frameworks.get(id)?, role));
    let clients = roster.roles().flat_map(|(role, members)| {
        members.values().filter_map(move |id| client(role, id)).filter(|it| it.minimums.is_some())
    });
    let (clients, none): (Vec<_>, _) = (clients.collect(), Quantities::default());
    let mut candidates = CandidateAgents::new(state, context);
    let lacks = |id: &AgentId| {
        let Some(agent) = state.agents.get(id) else { return false };
        let (candidate, all) =
            (candidates.next(agent, None), FreeResources::from(agent.total.clone()));
        let free = state.book.free.get(id).unwrap_or(&none);
        let items = |name: &Name| amount_of(candidate.free.resources(), name);
        clients.iter().any(|client| {
            let open = all.open_to(client.role);
            client.minimums.is_some_and(|minimums| !is_enough(minimums, free, items))
                && candidate.fit(client, &open, Obstacle::TooLittle).is_ok()
        })
    };
    agents.iter().copied().filter(lacks).collect()
}
