//! Answers the scheduler's offers. Every offer is accepted or declined in the entry that made it, if it fits.

use std::collections::BTreeSet;
use std::sync::Arc;

use statemachine::allocator::{Allocate, OfferProposal, ProposeOffers, Recipient};
use statemachine::framework::Revive;
use statemachine::maintenance::AnswerInverseOffers;
use statemachine::offer::{Decline, Offer};
use statemachine::quota::Amounts;
use statemachine::{AgentId, OfferId, Role};

use super::matcher::{End, Match, Matched, Matcher};
use super::search::Gate;
use super::{Scheduler, Step};
use crate::model::{Urgency, Workload};
use crate::placement::Demand;

/// The duration of the filter on an offer that suits nothing. New demand clears it.
const DECLINE_SECONDS: f64 = 120.0;
/// The duration while a gang waits for other frameworks' offers, and may need this one later.
const GANG_DECLINE_SECONDS: f64 = 5.0;
/// The scheduler reads the maintenance schedule itself, so it needs no further inverse offer.
const INVERSE_FILTER_SECONDS: f64 = 86_400.0;
/// The number of classes for which one round seeks agents to hold.
const HOLD_SEARCHES_MAX: usize = 4;

impl Step<'_> {
    pub(super) fn use_offers(&mut self) {
        self.accept_inverse_offers();
        self.hand_over();
        self.gather_for_gangs();
        let Some(framework) = self.framework().filter(|it| !it.offers.is_empty()).map(|it| it.id)
        else {
            return;
        };
        let mut hold_searches = 0;
        let (end, matched) = loop {
            match self.match_offers(hold_searches < HOLD_SEARCHES_MAX) {
                (End::Overtaking(class), matched) if matched.placed == 0 => self.hold_for(class),
                done => break done,
            }
            hold_searches += 1;
        };
        let Matched { matches, placed, unplaced } = matched;
        let agenda = &mut self.scheduler.agenda;
        if placed > 0 || hold_searches > 0 {
            for class in &unplaced {
                agenda.waiting.search(*class);
            }
        }
        if std::mem::take(&mut agenda.has_overlooked_classes) && placed > 0 {
            agenda.agents.extend(matches.iter().map(|it| it.offer.agent));
        }
        let has_gang =
            unplaced.iter().filter_map(|it| agenda.waiting.class(*it)).any(|it| it.shape.is_gang);
        let unused = self.launch_matches(matches);
        if !unused.is_empty() && end == End::Complete {
            let idle = if has_gang { GANG_DECLINE_SECONDS } else { DECLINE_SECONDS };
            let refuse_seconds = Some(if placed == 0 { idle } else { 0.0 });
            self.send(Decline { framework, offers: unused, refuse_seconds });
        }
    }

    pub(super) fn own_offers(&self) -> Vec<Arc<Offer>> {
        let (own, cluster) = (self.framework(), self.host.view().cluster);
        let offers = own.iter().flat_map(|it| &it.offers);
        offers.filter_map(|it| cluster.offers.get(it).cloned()).collect()
    }

    fn match_offers(&mut self, may_hold: bool) -> (End, Matched) {
        let protected = self.protected_urgency();
        let frontier = self.frontier(protected).filter(|_| may_hold);
        let (offers, seed, view) = (self.own_offers(), self.host.random(), self.host.view());
        let Scheduler { state, agenda, contacts, .. } = &mut *self.scheduler;
        let mut matcher = Matcher::new(Gate { state, view, contacts }, offers.into_iter(), seed);
        let end = matcher.run(&mut agenda.waiting, frontier, protected);
        (end, matcher.finish())
    }

    /// Accepts the offers that have placements, and returns the others. The offers of a gang are accepted together,
    /// even if that overfills the entry.
    pub(super) fn launch_matches(&mut self, matches: Vec<Match>) -> Vec<OfferId> {
        let (used, unused): (Vec<_>, Vec<_>) =
            matches.into_iter().partition(|it| !it.placements.is_empty());
        let placements = used.iter().flat_map(|it| &it.placements);
        let workloads: BTreeSet<Workload> = placements.map(|it| it.workload.clone()).collect();
        let has_gang = self.form_gangs(&used);
        if !has_gang || !self.host.is_full() {
            for workload in &workloads {
                self.release_hold(workload);
            }
            for it in used {
                if has_gang || !self.host.is_full() {
                    self.accept(&it.offer, it.placements);
                }
            }
        }
        let agenda = &mut self.scheduler.agenda;
        agenda.formations.clear();
        agenda.roles |= !workloads.is_empty();
        agenda.workloads.extend(workloads);
        unused.into_iter().map(|it| it.offer.id).collect()
    }

    /// Takes the free resources of agents for a role, as far as quotas allow, before any other framework.
    pub(super) fn take_offers(&mut self, role: &Role, agents: Vec<AgentId>) {
        let Some(framework) = self.scheduler.state.framework else { return };
        let own = self.own_offers().into_iter().filter(|it| agents.contains(&it.agent));
        let offers: Vec<OfferId> = own.map(|it| it.id).collect();
        if !offers.is_empty() {
            self.send(Decline { framework, offers, refuse_seconds: Some(0.0) });
        }
        self.send(Revive { framework, roles: vec![role.clone()] });
        let recipients = vec![Recipient { framework, role: role.clone(), at_most: Amounts::new() }];
        let cycle = Allocate::of(agents.clone());
        self.send(ProposeOffers { cycle, proposals: vec![OfferProposal { agents, recipients }] });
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
        let (state, queue) = (&self.scheduler.state, &self.scheduler.agenda.waiting);
        let first = |role: &Role| {
            let (id, waiting) = queue.head(queue.first_ready(role)?.class)?;
            Some(((waiting.demand.urgency(), state.holds.contains_key(id)), &waiting.demand))
        };
        let firsts: Vec<((Urgency, bool), &Demand)> =
            own.description.roles.iter().filter_map(first).collect();
        let (mut offers, mut proposals) = (Vec::new(), Vec::new());
        for offer in own.offers.iter().filter_map(|id| view.cluster.offers.get(id)) {
            let Some(((rank, _), agent)) =
                first(&offer.role).zip(view.cluster.agents.get(&offer.agent))
            else {
                continue;
            };
            let outranks = |(other, it): &&((Urgency, bool), &Demand)| {
                *other > rank && it.fit(view, agent, &offer.resources, 0).is_ok()
            };
            let Some((_, urgent)) = firsts.iter().filter(outranks).max_by_key(|(it, _)| *it) else {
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
