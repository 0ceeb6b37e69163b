//! Matches offers with waiting instances. Every offer is accepted or declined in the entry that made it, if it fits.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::allocator::{Allocate, OfferProposal, ProposeOffers, Recipient};
use statemachine::maintenance::AnswerInverseOffers;
use statemachine::offer::{Decline, Offer};
use statemachine::quota::Amounts;
use statemachine::resources::{Quantities, Resources};
use statemachine::{OfferId, Role};

use super::Step;
use super::agenda::Waiting;
use super::launch::Placement;
use crate::host::View;
use crate::model::Workload;
use crate::placement::Demand;

/// The maximum number of instances that one round places.
const LAUNCHES_MAX: usize = 2000;
/// The maximum number of instances in one ACCEPT, which must fit into a journal record.
const LAUNCHES_PER_OFFER_MAX: usize = 64;
/// The duration of the filter on an offer that suits nothing. New demand clears it.
const DECLINE_SECONDS: f64 = 120.0;
/// The scheduler reads the maintenance schedule itself, so it needs no further inverse offer.
const INVERSE_FILTER_SECONDS: f64 = 86_400.0;

/// An offer, and what is left of it.
struct Match {
    offer: Arc<Offer>,
    pool: Resources,
    quantities: Quantities,
    placements: Vec<Placement>,
}

impl Step<'_> {
    pub(super) fn use_offers(&mut self) {
        self.accept_inverse_offers();
        self.hand_over();
        let Some(own) = self.framework().filter(|it| !it.offers.is_empty()) else { return };
        let (framework, seed, view) = (own.id, self.host.random(), self.host.view());
        let offers = own.offers.iter().filter_map(|id| view.cluster.offers.get(id));
        let new_match = |offer: &Arc<Offer>| Match {
            offer: offer.clone(),
            pool: offer.resources.clone(),
            quantities: Quantities::of(&offer.resources),
            placements: Vec::new(),
        };
        let mut matcher =
            Matcher { view, matches: offers.map(new_match).collect(), seed, next: 0, placed: 0 };
        drop(own);
        let agenda = &mut self.scheduler.agenda;
        let mut queue: Vec<_> =
            agenda.waiting.iter_mut().filter(|(_, it)| !it.is_blocked).collect();
        queue.sort_by_key(|(_, it)| (Reverse(it.demand.priority), it.since));
        for (id, waiting) in queue {
            let before = matcher.placed;
            matcher.place(id, waiting);
            if matcher.placed > before {
                waiting.needs_revive = true;
                agenda.workloads.insert(id.clone());
                agenda.searches.insert(id.clone());
            }
        }
        let Matcher { matches, placed, .. } = matcher;
        let mut unused: Vec<OfferId> = Vec::new();
        for it in matches {
            if it.placements.is_empty() {
                unused.push(it.offer.id);
            } else if !self.host.is_full() {
                self.accept(&it.offer, it.placements);
            }
        }
        if !unused.is_empty() && placed < LAUNCHES_MAX {
            let refuse_seconds = Some(if placed == 0 { DECLINE_SECONDS } else { 0.0 });
            self.send(Decline { framework, offers: unused, refuse_seconds });
        }
    }

    /// Moves offers to another of the scheduler's roles if more urgent work there fits. What that role's quota
    /// withholds returns to the first role.
    fn hand_over(&mut self) {
        let Some(own) =
            self.framework().filter(|it| !it.offers.is_empty() && it.description.roles.len() > 1)
        else {
            return;
        };
        let (framework, view) = (own.id, self.host.view());
        let mut most_urgent: BTreeMap<&Role, &Demand> = BTreeMap::new();
        for Waiting { demand, .. } in
            self.scheduler.agenda.waiting.values().filter(|it| !it.is_blocked)
        {
            let known = most_urgent.entry(&demand.needs.role).or_insert(demand);
            if demand.priority > known.priority {
                *known = demand;
            }
        }
        let (mut offers, mut proposals) = (Vec::new(), Vec::new());
        for offer in own.offers.iter().filter_map(|id| view.cluster.offers.get(id)) {
            let Some((first, agent)) =
                most_urgent.get(&offer.role).zip(view.cluster.agents.get(&offer.agent))
            else {
                continue;
            };
            let outranks = |it: &&&Demand| {
                it.priority > first.priority && it.fit(view, agent, &offer.resources, 0).is_ok()
            };
            let Some(urgent) = most_urgent.values().filter(outranks).max_by_key(|it| it.priority)
            else {
                continue;
            };
            let recipient =
                |role: &Role| Recipient { framework, role: role.clone(), at_most: Amounts::new() };
            let recipients = vec![recipient(&urgent.needs.role), recipient(&offer.role)];
            proposals.push(OfferProposal { agents: vec![offer.agent], recipients });
            offers.push(offer.id);
        }
        drop(own);
        if !offers.is_empty() {
            let cycle = Allocate::of(proposals.iter().map(|it| it.agents[0]).collect());
            self.send(Decline { framework, offers, refuse_seconds: Some(0.0) });
            self.send(ProposeOffers { cycle, proposals });
        }
    }

    fn accept_inverse_offers(&mut self) {
        let Some(framework) = self.scheduler.state.framework else { return };
        let inverse = self.host.view().cluster.maintenance.offers.iter();
        let offers: Vec<OfferId> =
            inverse.filter(|(_, it)| it.1 == framework).map(|(id, _)| *id).collect();
        if !offers.is_empty() {
            let refuse_seconds = Some(INVERSE_FILTER_SECONDS);
            self.send(AnswerInverseOffers { framework, offers, accepts: true, refuse_seconds });
        }
    }
}

struct Matcher<'a> {
    view: View<'a>,
    matches: Vec<Match>,
    seed: u64,
    /// The round-robin position in `matches`.
    next: usize,
    placed: usize,
}

impl Matcher<'_> {
    /// Places a workload's instances, each on an offer with the lowest penalty that suits it.
    fn place(&mut self, id: &Workload, waiting: &mut Waiting) {
        let mut level = Some(0);
        while let Some(allowed) = level {
            let (before, mut higher) = (self.placed, None::<u32>);
            for _ in 0..self.matches.len() {
                if waiting.demand.is_empty() || self.placed >= LAUNCHES_MAX {
                    return;
                }
                self.next = (self.next + 1) % self.matches.len();
                if let Some(penalty) = self.try_next(id, waiting, allowed) {
                    higher = Some(higher.map_or(penalty, |it| it.min(penalty)));
                }
            }
            if self.placed == before {
                level = higher;
            }
        }
    }

    /// Places one instance on the next offer if it fits. Returns the offer's penalty if that exceeds `allowed`.
    fn try_next(&mut self, id: &Workload, waiting: &mut Waiting, allowed: u32) -> Option<u32> {
        let (it, demand) = (&mut self.matches[self.next], &mut waiting.demand);
        if it.offer.role != demand.needs.role
            || it.placements.len() >= LAUNCHES_PER_OFFER_MAX
            || !demand.may_fit(&it.quantities)
        {
            return None;
        }
        let agent = self.view.cluster.agents.get(&it.offer.agent)?;
        let penalty = demand.penalty(agent);
        if penalty > allowed {
            return Some(penalty);
        }
        let seed = self.seed.wrapping_add((self.placed as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (allocation, rest, pinned) = demand.fit(self.view, agent, &it.pool, seed).ok()?;
        demand.place(self.view, agent.id, pinned);
        (it.quantities, it.pool) = (Quantities::of(&rest), rest);
        let (workload, version) = (id.clone(), waiting.version.clone());
        it.placements.push(Placement { workload, version, allocation, pinned });
        self.placed += 1;
        None
    }
}
