//! Rescinds the offers that bound frameworks keep while a holder needs them.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use statemachine::offer::Offer;
use statemachine::{FrameworkId, OfferId, Role, Time};

use super::{Scheduler, Step};
use crate::host::View;
use crate::model::Amounts;
use crate::placement::{foreign_offers, own_pool, usable, without_overuse};

/// How long a bound framework may keep an offer that a holder needs.
const OFFER_PATIENCE_MS: u64 = 5000;

/// Finds old offers by their ids, which ascend.
#[derive(Debug, Default)]
pub(super) struct OfferAges {
    /// The newest offer that is known to be older than [`OFFER_PATIENCE_MS`].
    pub(super) overdue: Option<OfferId>,
    /// The offer that was the newest at some time.
    next: Option<(OfferId, Time)>,
    /// The frameworks that have not responded since they lost an overdue offer, with the number of their earlier responses.
    unresponsive: BTreeMap<FrameworkId, u64>,
}

impl OfferAges {
    fn advance(&mut self, view: View<'_>) {
        let (newest, now) = (view.cluster.offers.get_max().map(|(id, _)| *id), view.now);
        if let Some((id, _)) = self.next.take_if(|(_, at)| now.since_ms(*at) >= OFFER_PATIENCE_MS) {
            self.overdue = Some(id);
        }
        self.next = self.next.or(newest.map(|id| (id, now)));
        self.unresponsive.retain(|id, earlier| responses(view, *id) == Some(*earlier));
    }

    /// Returns whether an unresponsive framework has a role. Its new offers are then as good as overdue.
    pub(super) fn keeps_offers(&self, view: View<'_>, role: &Role) -> bool {
        let mut frameworks =
            self.unresponsive.keys().filter_map(|id| view.cluster.frameworks.get(id));
        frameworks.any(|framework| framework.description.roles.contains(role))
    }

    fn is_overdue(&self, offer: OfferId) -> bool {
        Some(offer) <= self.overdue
    }
}

fn responses(view: View<'_>, framework: FrameworkId) -> Option<u64> {
    let counts = &view.cluster.frameworks.get(&framework)?.counts;
    Some(counts.offers_accepted + counts.offers_declined)
}

impl Step<'_> {
    /// Rescinds the offers of bound roles on the held agents that lack room without them, if they are overdue or their
    /// framework is unresponsive.
    pub(super) fn rescind_overdue_offers(&mut self) {
        let (Scheduler { state, agenda, .. }, view) = (&mut *self.scheduler, self.host.view());
        let ages = &mut agenda.offer_ages;
        ages.advance(view);
        let has_overdue = view.cluster.offers.get_min().is_some_and(|(id, _)| ages.is_overdue(*id));
        if !has_overdue && ages.unresponsive.is_empty() || crate::planted("OffersKeptForGood") {
            return;
        }
        let mut rescinded = BTreeSet::new();
        for (id, hold) in &state.holds {
            let Some((bound, waiting)) = hold.bound.as_ref().zip(agenda.waiting.get(id)) else {
                continue;
            };
            for (agent, tasks) in &hold.agents {
                let Some(agent) = view.cluster.agents.get(agent) else { continue };
                let pool = LazyCell::new(|| {
                    without_overuse(state, &waiting.demand, agent.id, &own_pool(state, view, agent))
                        .into_owned()
                });
                // The allocator withholds these amounts, so the offer that follows a rescinded one is not rescinded too.
                let has_held_amounts = |offer: &Offer| {
                    let held = Amounts::default().plus((*tasks).into(), hold.amounts);
                    let offered = offer.resources.iter().filter(|it| it.role().is_none());
                    let lacking = held.plus(-1, usable(&hold.role, &*pool));
                    let needed = lacking.merge(usable(&hold.role, offered), i64::min);
                    needed.all().iter().any(|it| *it > 0)
                };
                let due = foreign_offers(state, view, agent).filter(|offer| {
                    bound.contains(&offer.role)
                        && (ages.is_overdue(offer.id)
                            || ages.unresponsive.contains_key(&offer.framework)
                                && has_held_amounts(offer))
                        && waiting.demand.copies(view, agent, &pool) < *tasks as usize
                });
                rescinded.extend(due.map(|it| (it.id, it.framework)));
            }
        }
        ages.unresponsive
            .extend(rescinded.iter().filter_map(|(_, it)| Some((*it, responses(view, *it)?))));
        self.rescind(rescinded.into_iter().map(|(id, _)| id).collect());
    }
}
