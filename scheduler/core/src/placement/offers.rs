//! Divides the unused resources of an agent between the scheduler and the offers of other frameworks.

use statemachine::agent::Agent;
use statemachine::offer::Offer;
use statemachine::resources::Resources;

use crate::host::View;
use crate::model::State;

/// Iterates over the offers of an agent that other frameworks have.
pub(crate) fn foreign_offers<'a>(
    state: &'a State,
    view: View<'a>,
    agent: &'a Agent,
) -> impl Iterator<Item = &'a Offer> {
    let offers = agent.offers.iter().filter_map(move |id| view.cluster.offers.get(id));
    offers.map(|offer| &**offer).filter(move |offer| Some(offer.framework) != state.framework)
}

/// Returns the resources of an agent that are free, or on offer to the scheduler.
pub(crate) fn own_pool(state: &State, view: View<'_>, agent: &Agent) -> Resources {
    let mut pool = agent.free();
    let offers = agent.offers.iter().filter_map(|it| view.cluster.offers.get(it));
    offers
        .filter(|it| Some(it.framework) == state.framework)
        .for_each(|it| pool.add_all(&it.resources));
    pool
}
