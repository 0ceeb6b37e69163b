//! Tracks the framework, agent and role of outstanding offers, which later events do not carry.

use std::sync::Arc;

use imbl::OrdMap;
use statemachine::offer::Offer;
use statemachine::{AgentId, Event, FrameworkId, OfferId, Role, State};

use crate::class::Class;

/// Maximum number of tracked offers; the oldest are dropped. No event lists the offers removed with an agent or a
/// framework.
const TRACKED_MAX: usize = 1 << 17;

/// Outstanding offers and inverse offers.
#[derive(Clone, Debug, Default)]
pub(crate) struct OfferOwners {
    offers: OrdMap<OfferId, Arc<Offer>>,
    inverse: OrdMap<OfferId, (AgentId, FrameworkId)>,
}

impl OfferOwners {
    /// Shares the offers of a state without copying them.
    pub(crate) fn of(state: &State) -> Self {
        Self { offers: state.offers.clone(), inverse: state.maintenance.offers.clone() }
    }

    /// Merges in the offers of `others` that are not already tracked.
    pub(crate) fn or(self, others: Self) -> Self {
        let offers = self.offers.union(others.offers);
        Self { offers, inverse: self.inverse.union(others.inverse) }
    }

    /// Returns an offer's framework, agent and role. Inverse offers have no role.
    pub(crate) fn find(&self, id: OfferId) -> Option<(FrameworkId, AgentId, Option<&Role>)> {
        let offer = self.offers.get(&id).map(|it| (it.framework, it.agent, Some(&it.role)));
        offer.or_else(|| self.inverse.get(&id).map(|(agent, framework)| (*framework, *agent, None)))
    }

    /// Tracks an event after it was rendered. New offers are numbered from `first`.
    pub(crate) fn learn(&mut self, event: &Event, first: Option<OfferId>) {
        let ids = first.into_iter().flat_map(|first| (first.0..).map(OfferId));
        match event {
            Event::OffersMade(made) => {
                for (id, it) in ids.zip(&made.offers) {
                    let (role, resources) = (it.role.clone(), it.resources.clone());
                    let (framework, agent, until) = (it.framework, it.agent, made.until);
                    let offer = Offer { id, framework, role, agent, resources, until };
                    insert_bounded(&mut self.offers, id, Arc::new(offer));
                }
            }
            Event::InverseOffersMade(made) => {
                for (id, (framework, agent)) in ids.zip(&made.offers) {
                    insert_bounded(&mut self.inverse, id, (*agent, *framework));
                }
            }
            _ => self.remove_all(Class::of(event).removed_offers()),
        }
    }

    fn remove_all(&mut self, ids: &[OfferId]) {
        for id in ids {
            self.offers.remove(id);
            self.inverse.remove(id);
        }
    }
}

fn insert_bounded<T: Clone>(to: &mut OrdMap<OfferId, T>, id: OfferId, it: T) {
    to.insert(id, it);
    if to.len() > TRACKED_MAX
        && let Some(oldest) = to.get_min().map(|(id, _)| *id)
    {
        to.remove(&oldest);
    }
}
