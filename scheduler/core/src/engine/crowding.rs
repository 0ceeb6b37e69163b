//! Keeps the offers of other frameworks from starving work that would fit into them.
//!
//! Such work is *crowded*. It is not blocked, but it may never find enough unoffered resources at one time.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use super::holds::HOLDS_MAX;
use super::queue::{ClassId, Position};
use super::search::Gate;
use super::vacancies::Vacancies;
use super::{Scheduler, Step};
use crate::model::Amounts;
use crate::placement::{Demand, assign, foreign_offers, own_pool};

/// The number of agents, beyond one for each task, after which work counts as crowded.
const SAMPLE_MAX: usize = 32;

impl Step<'_> {
    /// Returns the first ready class of each role, if it is crowded and may get a hold.
    pub(super) fn crowded_classes(&mut self) -> BTreeSet<ClassId> {
        let (view, own) = (self.host.view(), self.framework().map_or(0, |own| own.offers.len()));
        if view.cluster.offers.len() <= own || crate::planted("HoldsIgnoreOffers") {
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
