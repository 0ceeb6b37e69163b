//! Tracks the framework, agent and role of outstanding offers, which later events do not carry.

use std::sync::Arc;

use imbl::OrdMap;
use statemachine::offer::Offer;
use statemachine::{AgentId, Event, FrameworkId, OfferId, Role, State};

/// So many are kept, the newest: no event names those that go with an agent or a framework.
const KEPT: usize = 1 << 17;

/// Offers and inverse offers that nobody has answered yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct OfferOwners {
    offers: OrdMap<OfferId, Arc<Offer>>,
    inverse: OrdMap<OfferId, (AgentId, FrameworkId)>,
}

impl OfferOwners {
    /// Those of a state, which costs nothing to keep.
    pub(crate) fn of(state: &State) -> Self {
        Self { offers: state.offers.clone(), inverse: state.maintenance.offers.clone() }
    }

    /// These, and others that they do not know of.
    pub(crate) fn or(self, others: Self) -> Self {
        let offers = self.offers.union(others.offers);
        Self { offers, inverse: self.inverse.union(others.inverse) }
    }

    /// To whom one was made, of which agent, and for which role unless it is an inverse one.
    pub(crate) fn find(&self, id: OfferId) -> Option<(FrameworkId, AgentId, Option<&Role>)> {
        let offer = self.offers.get(&id).map(|it| (it.framework, it.agent, Some(&it.role)));
        offer.or_else(|| self.inverse.get(&id).map(|(agent, framework)| (*framework, *agent, None)))
    }

    /// Takes in an event that has been told. Offers that it makes are numbered from `first` on.
    pub(crate) fn learn(&mut self, event: &Event, first: Option<OfferId>) {
        let ids = first.into_iter().flat_map(|first| (first.0..).map(OfferId));
        match event {
            Event::OffersMade(made) => {
                for (id, it) in ids.zip(&made.offers) {
                    let (role, resources) = (it.role.clone(), it.resources.clone());
                    let (framework, agent, until) = (it.framework, it.agent, made.until);
                    let offer = Offer { id, framework, role, agent, resources, until };
                    keep(&mut self.offers, id, Arc::new(offer));
                }
            }
            Event::InverseOffersMade(made) => {
                for (id, (framework, agent)) in ids.zip(&made.offers) {
                    keep(&mut self.inverse, id, (*agent, *framework));
                }
            }
            Event::OffersAccepted(it) => self.forget(&it.offers),
            Event::OffersDeclined(it) => self.forget(&it.offers),
            Event::OffersRescinded(it) => self.forget(&it.offers),
            Event::InverseOffersAnswered(it) => self.forget(&it.offers),
            Event::FrameworkResubscribed(it) => self.forget(&it.discarded),
            Event::FrameworkUpdated(it) => self.forget(&it.rescinded),
            _ => {}
        }
    }

    fn forget(&mut self, ids: &[OfferId]) {
        for id in ids {
            self.offers.remove(id);
            self.inverse.remove(id);
        }
    }
}

fn keep<T: Clone>(to: &mut OrdMap<OfferId, T>, id: OfferId, it: T) {
    to.insert(id, it);
    if to.len() > KEPT
        && let Some(oldest) = to.get_min().map(|(id, _)| *id)
    {
        to.remove(&oldest);
    }
}
