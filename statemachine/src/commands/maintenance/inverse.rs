//! Creates inverse offers for frameworks that use machines scheduled for maintenance, or whose consent a drain waits for.

use std::collections::BTreeSet;

use super::consent::review_consents;
use crate::allocator::cycle::OFFERS_PER_CYCLE_MAX;
use crate::commands::draft::Draft;
use crate::events::maintenance::InverseOffersMade;
use crate::model::state::State;
use crate::types::id::{AgentId, FrameworkId, OfferId};
use crate::types::time::Time;

/// Makes inverse offers to active frameworks that a drain waits for, or that have resources on agents scheduled for
/// maintenance, unless one is outstanding or filtered. An inverse offer that exceeds the offer timeout is replaced.
pub(crate) fn make_inverse_offers(draft: &mut Draft<'_>, agents: Option<&[AgentId]>) {
    review_consents(draft);
    let state = draft.state();
    let now = draft.context().now;
    let in_scope = |agent: &&AgentId| agents.is_none_or(|agents| agents.contains(agent));
    let consents = state.maintenance.consents.keys().filter(|(agent, _)| in_scope(&agent));
    let mut asked: BTreeSet<_> = consents.copied().collect();
    for agent in state.maintenance.agents.iter().filter(in_scope) {
        if state.agents.get(agent).is_some_and(|it| it.is_reachable()) {
            asked.extend(holders(state, *agent).into_iter().map(|framework| (*agent, framework)));
        }
    }
    let due = asked.into_iter().filter(|(agent, framework)| is_due(state, *agent, *framework, now));
    let offers: Vec<_> =
        due.take(OFFERS_PER_CYCLE_MAX).map(|(agent, framework)| (framework, agent)).collect();
    if !offers.is_empty() {
        let first = Some(OfferId(draft.state().cluster.offers));
        let until = draft.context().settings.offer_timeout_ms.map(|after| now.after_ms(after));
        draft.record(InverseOffersMade { offers, first, until });
    }
}

/// Returns the frameworks with used or offered resources on an agent.
fn holders(state: &State, agent: AgentId) -> BTreeSet<FrameworkId> {
    let Some(known) = state.agents.get(&agent) else {
        return BTreeSet::new();
    };
    let tasks = known.tasks.iter().filter_map(|key| state.tasks.get(key));
    let tasks = tasks.filter(|task| task.holds()).map(|task| task.key.framework);
    let executors = state.executors_on(agent).map(|executor| executor.key.framework);
    let offers = known.offers.iter().filter_map(|offer| state.offers.get(offer));
    tasks.chain(executors).chain(offers.map(|offer| offer.framework)).collect()
}

fn is_due(state: &State, agent: AgentId, framework: FrameworkId, now: Time) -> bool {
    let is_active =
        state.frameworks.get(&framework).is_some_and(|framework| framework.connection.is_active());
    let inverse = state.maintenance.inverse.get(&(agent, framework)).copied().unwrap_or_default();
    is_active && inverse.until.map_or(inverse.offer.is_none(), |until| until <= now)
}
