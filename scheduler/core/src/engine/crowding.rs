//! Keeps the offers of other frameworks from starving work that would fit into them.
//!
//! Such work is *crowded*. It is not blocked, but it may never find enough unoffered resources at one time.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use statemachine::{OfferId, Time};

use super::holds::HOLDS_MAX;
use super::queue::{ClassId, Position};
use super::search::Gate;
use super::vacancies::Vacancies;
use super::{Scheduler, Step};
use crate::model::Amounts;
use crate::placement::{Demand, assign};
use crate::preemption::{foreign_offers, own_pool};

/// How long a bound framework may keep an offer that a holder needs.
const OFFER_PATIENCE_MS: u64 = 5000;
/// The number of agents, beyond one for each task, after which work counts as crowded.
const SAMPLE_MAX: usize = 32;

/// Finds old offers by their ids, which ascend.
#[derive(Debug, Default)]
pub(super) struct OfferAges {
    /// The newest offer that is known to be older than [`OFFER_PATIENCE_MS`].
    overdue: Option<OfferId>,
    /// The offer that was the newest at some time.
    next: Option<(OfferId, Time)>,
}

impl OfferAges {
    fn advance(&mut self, newest: Option<OfferId>, now: Time) {
        if let Some((id, _)) = self.next.take_if(|(_, at)| now.since_ms(*at) >= OFFER_PATIENCE_MS) {
            self.overdue = Some(id);
        }
        self.next = self.next.or(newest.map(|id| (id, now)));
    }
}

impl Step<'_> {
    /// Returns the first ready class of each role, if it is crowded and may get a hold.
    pub(super) fn crowded_classes(&mut self) -> BTreeSet<ClassId> {
        let (view, own) = (self.host.view(), self.framework().map_or(0, |own| own.offers.len()));
        if view.cluster.offers.len() <= own
            || !view.has_level_6()
            || crate::planted("HoldsIgnoreOffers")
        {
            return BTreeSet::new();
        }
        let agenda = &self.scheduler.agenda;
        let firsts = agenda.waiting.roles().filter_map(|role| {
            let first = agenda.waiting.first_ready(role)?;
            let is_open = Some(first.urgency.0) > self.protected_urgency(role);
            (is_open && !agenda.unholdable.contains(&first.class)).then_some(first)
        });
        let firsts: Vec<Position> = firsts.take(HOLDS_MAX).collect();
        let (seed, view) = (self.host.random(), self.host.view());
        let Scheduler { state, agenda, contacts, .. } = &mut *self.scheduler;
        let gate = Gate { state, view, contacts };
        let crowded = firsts.into_iter().map(|first| first.class).filter(|class| {
            agenda.waiting.head(*class).is_some_and(|(id, waiting)| {
                !gate.state.holds.contains_key(id)
                    && waiting.demand.pinned.is_empty()
                    && is_crowded(gate, &mut agenda.vacancies, &waiting.demand, seed)
            })
        });
        crowded.collect()
    }

    /// Rescinds the overdue offers of bound roles on the held agents that lack room without them.
    pub(super) fn rescind_overdue_offers(&mut self) {
        let (Scheduler { state, agenda, .. }, view) = (&mut *self.scheduler, self.host.view());
        agenda.offer_ages.advance(view.cluster.offers.get_max().map(|(id, _)| *id), view.now);
        let is_overdue = |id: OfferId| Some(id) <= agenda.offer_ages.overdue;
        if !view.cluster.offers.get_min().is_some_and(|(id, _)| is_overdue(*id))
            || crate::planted("OffersKeptForGood")
        {
            return;
        }
        let mut rescinded = BTreeSet::new();
        for (id, hold) in &state.holds {
            let Some((bound, waiting)) = hold.bound.as_ref().zip(agenda.waiting.get(id)) else {
                continue;
            };
            for (agent, tasks) in &hold.agents {
                let Some(agent) = view.cluster.agents.get(agent) else { continue };
                let overdue = foreign_offers(state, view, agent)
                    .filter(|offer| bound.contains(&offer.role) && is_overdue(offer.id));
                let fitting = || waiting.demand.copies(view, agent, &own_pool(state, view, agent));
                rescinded.extend(overdue.filter(|_| fitting() < *tasks as usize).map(|it| it.id));
            }
        }
        self.rescind(rescinded.into_iter().collect());
    }
}

/// Returns whether the next task or gang of a demand needs resources that other frameworks have on offer.
fn is_crowded(gate: Gate<'_>, vacancies: &mut Vacancies, demand: &Demand, seed: u64) -> bool {
    let Gate { state, view, .. } = gate;
    let (mut places, mut free, mut has_offers) = (Vec::new(), 0, false);
    vacancies.search(view.cluster, (demand.needs.total(), seed), |agent| {
        if gate.copies(demand, agent) > 0 {
            let copies = demand.copies(view, agent, &own_pool(state, view, agent));
            let copies = copies.min(gate.allowance(demand, agent, Amounts::default()));
            has_offers |= foreign_offers(state, view, agent).next().is_some();
            free += copies;
            places.push((agent, copies));
        }
        let is_enough = free >= demand.together() && demand.needs.constraints.is_empty();
        if is_enough || places.len() >= demand.together() + SAMPLE_MAX {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    });
    has_offers && assign(view, demand, &places).is_none()
}
