//! Answers the scheduler's offers. Every offer is accepted or declined in the entry that made it, if it fits.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use statemachine::allocator::{Allocate, Exclusions, OfferProposal, ProposeOffers, Recipient};
use statemachine::framework::Revive;
use statemachine::maintenance::AnswerInverseOffers;
use statemachine::offer::{Decline, Offer};
use statemachine::quota::Amounts;
use statemachine::{AgentId, FrameworkId, OfferId, Role};

use super::holds::HOLD_SEARCHES_MAX;
use super::matcher::{End, Match, Matched, Matcher, Scope};
use super::relocation::PROSPECTIVE;
use super::search::Gate;
use super::sharing::outranks;
use super::{Scheduler, Step};
use crate::model::{State, Workload};
use crate::placement::Demand;
use crate::queue::Shares;

/// The duration of the filter on an offer that suits nothing. New demand clears it.
const DECLINE_SECONDS: f64 = 120.0;
/// The duration while a gang waits for other frameworks' offers, and may need this one later.
const GANG_DECLINE_SECONDS: f64 = 5.0;
/// The scheduler reads the maintenance schedule itself, so it needs no further inverse offer.
const INVERSE_FILTER_SECONDS: f64 = 86_400.0;

/// Returns a recipient that gets all that its quota allows.
pub(super) fn uncapped(framework: FrameworkId, role: &Role) -> Recipient {
    Recipient { framework, role: role.clone(), at_most: Amounts::new() }
}

impl Step<'_> {
    pub(super) fn use_offers(&mut self) {
        self.accept_inverse_offers();
        if self.awaits_hooks() {
            return;
        }
        self.hand_over();
        self.gather_for_gangs();
        let Some(framework) = self.framework().filter(|it| !it.offers.is_empty()).map(|it| it.id)
        else {
            return;
        };
        let mut hold_searches = 0;
        let (end, matched) = loop {
            match self.match_offers(hold_searches < HOLD_SEARCHES_MAX) {
                (End::Overtaking(class), matched) if matched.placed == 0 => {
                    self.hold_for(class, BTreeSet::new());
                }
                done => break done,
            }
            hold_searches += 1;
        };
        let Matched { matches, placed, unplaced } = matched;
        let agenda = &mut self.scheduler.agenda;
        if placed > 0 || hold_searches > 0 {
            agenda.gathered.clear();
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
        let mut scopes: BTreeMap<Role, Scope> = BTreeMap::new();
        for offer in self.own_offers() {
            let scope = scopes.entry(offer.role.clone()).or_insert_with(|| Scope {
                frontier: self.frontier(&offer.role).filter(|_| may_hold),
                protected: self.protected_urgency(&offer.role),
                ..Scope::default()
            });
            scope.turns += 1;
        }
        let offers = self.prospective_offers(&mut scopes);
        let (seed, view) = (self.placement_seed(), self.host.view());
        let Scheduler { state, agenda, contacts, .. } = &mut *self.scheduler;
        let mut matcher = Matcher::new(Gate { state, view, contacts }, offers.into_iter(), seed);
        let end = matcher.run(&mut agenda.waiting, scopes);
        (end, matcher.finish())
    }

    /// Accepts the offers that have placements, and returns the others. The offers of a gang are accepted together,
    /// even if that overfills the entry.
    pub(super) fn launch_matches(&mut self, matches: Vec<Match>) -> Vec<OfferId> {
        let prospective = matches.iter().filter(|it| it.offer.id == PROSPECTIVE);
        let relocated: BTreeSet<Role> = prospective.map(|it| it.offer.role.clone()).collect();
        let (used, unused): (Vec<_>, Vec<_>) =
            matches.into_iter().partition(|it| !it.placements.is_empty());
        let placements = used.iter().flat_map(|it| &it.placements);
        let workloads: BTreeSet<Workload> = placements.map(|it| it.workload.clone()).collect();
        let has_gang = self.form_gangs(&used);
        self.call_hooks_for_gangs(&used);
        if !has_gang || self.may_launch() {
            for workload in &workloads {
                self.release_hold(workload);
            }
            for it in used {
                if has_gang || it.offer.id == PROSPECTIVE {
                    self.scheduler.agenda.waiting.refresh_role(&it.offer.role);
                }
                if (has_gang || self.may_launch())
                    && let Some(offer) = self.obtain(&it)
                {
                    self.accept(&offer, it.placements);
                }
            }
        }
        let agenda = &mut self.scheduler.agenda;
        agenda.formations.clear();
        agenda.roles |= !workloads.is_empty();
        agenda.workloads.extend(workloads);
        let mut ids: Vec<OfferId> =
            unused.iter().map(|it| it.offer.id).filter(|id| *id != PROSPECTIVE).collect();
        if !relocated.is_empty() {
            ids.extend(
                self.own_offers().iter().filter(|it| relocated.contains(&it.role)).map(|it| it.id),
            );
        }
        ids
    }

    /// Takes the free resources of agents for a role, as far as quotas allow, before any other framework.
    pub(super) fn take_offers(&mut self, role: &Role, agents: Vec<AgentId>) {
        self.take_amounts(role, agents.into_iter().map(|agent| (agent, Amounts::new())).collect());
    }

    /// Like [`Self::take_offers`], with a maximum for some resources of each agent. It returns the role's other offers,
    /// which would count against its quota.
    pub(super) fn take_amounts(&mut self, role: &Role, caps: BTreeMap<AgentId, Amounts>) {
        let has_quotas = !self.host.view().cluster.quotas.is_empty();
        self.return_offers(|it| caps.contains_key(&it.agent) || has_quotas && it.role == *role);
        self.propose(role, caps);
    }

    /// Declines some offers without a filter.
    pub(super) fn return_offers(&mut self, is_returned: impl Fn(&Offer) -> bool) {
        let Some(framework) = self.scheduler.state.framework else { return };
        let offers: Vec<OfferId> =
            self.own_offers().iter().filter(|it| is_returned(it)).map(|it| it.id).collect();
        if !offers.is_empty() {
            self.send(Decline { framework, offers, refuse_seconds: Some(0.0) });
        }
    }

    /// Offers the free resources of agents to a role, up to these amounts and its quota.
    pub(super) fn propose(&mut self, role: &Role, caps: BTreeMap<AgentId, Amounts>) {
        let Some(framework) = self.scheduler.state.framework else { return };
        self.send(Revive { framework, roles: vec![role.clone()] });
        let cycle = Allocate::of(caps.keys().copied().collect());
        let proposals = caps.into_iter().map(|(agent, at_most)| OfferProposal {
            agents: vec![agent],
            recipients: vec![Recipient { framework, role: role.clone(), at_most }],
        });
        self.host.propose(
            ProposeOffers { cycle, proposals: proposals.collect() },
            self.scheduler.state.loans(),
        );
    }

    /// Moves offers to another of the scheduler's roles if work there [`outranks`] theirs and fits, or else to the
    /// [rivals that are behind](Self::rivals_behind).
    fn hand_over(&mut self) {
        let Some(own) = self.framework().filter(|it| !it.offers.is_empty()) else { return };
        let (framework, view) = (own.id, self.host.view());
        let (state, queue) = (&self.scheduler.state, &self.scheduler.agenda.waiting);
        let first = |role: &Role| Some(&queue.head(queue.first_ready(role)?.class)?.1.demand);
        let firsts: Vec<&Demand> = own.description.roles.iter().filter_map(first).collect();
        let shares = LazyCell::new(|| Shares::new(state, view));
        let whole = LazyCell::new(|| Shares::with_whole_offers(state, view));
        let (mut to_urgent, mut to_rivals) = (Vec::new(), Vec::new());
        for offer in own.offers.iter().filter_map(|id| view.cluster.offers.get(id)) {
            let Some((offered, agent)) =
                first(&offer.role).zip(view.cluster.agents.get(&offer.agent))
            else {
                continue;
            };
            let fitting = firsts.iter().filter(|it| {
                outranks(state, it.urgency(), (&offer.role, offered.urgency()))
                    && it.fit(view, agent, &offer.resources, 0).is_ok()
            });
            if let Some(urgent) = fitting.max_by_key(|it| it.urgency()) {
                to_urgent.push((offer.clone(), vec![uncapped(framework, &urgent.needs.role)]));
                continue;
            }
            let rivals = self.rivals_behind(offer, (offered, &firsts), &shares, &whole);
            to_rivals.extend((!rivals.is_empty()).then(|| (offer.clone(), rivals)));
        }
        drop((shares, whole, own));
        let agents: Vec<AgentId> = to_rivals.iter().map(|(offer, _)| offer.agent).collect();
        self.pass_on(to_urgent, State::loans);
        let earlier = self.host.view().cluster.offers.get_max().map(|(id, _)| *id);
        self.pass_on(to_rivals, State::exclusions);
        if !agents.is_empty() {
            let later = (earlier.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
            let made = self.host.view().cluster.offers.range(later).map(|(_, it)| it.framework);
            let means = &mut self.scheduler.agenda.mean_shares;
            means.served_frameworks.extend(made.filter(|it| *it != framework));
            means.passed_agents.extend(agents);
        }
    }

    /// Declines offers, and proposes each to its recipients. What those cannot get returns to the offer's role.
    fn pass_on(
        &mut self,
        passed: Vec<(Arc<Offer>, Vec<Recipient>)>,
        exclusions: fn(&State) -> Exclusions,
    ) {
        let Some(framework) = passed.first().map(|(offer, _)| offer.framework) else { return };
        let offers = passed.iter().map(|(offer, _)| offer.id).collect();
        let cycle = Allocate::of(passed.iter().map(|(offer, _)| offer.agent).collect());
        let proposals = passed.into_iter().map(|(offer, mut recipients)| {
            recipients.push(uncapped(framework, &offer.role));
            OfferProposal { agents: vec![offer.agent], recipients }
        });
        let proposed = ProposeOffers { cycle, proposals: proposals.collect() };
        self.send(Decline { framework, offers, refuse_seconds: Some(0.0) });
        self.host.propose(proposed, exclusions(&self.scheduler.state));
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
