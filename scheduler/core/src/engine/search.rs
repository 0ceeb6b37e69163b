//! Requests offers only while an agent could take a waiting instance, and first for those agents.
//!
//! The allocator still decides which framework receives them. The search only avoids offers that would be declined.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use statemachine::agent::Agent;
use statemachine::resources::Quantities;
use statemachine::{AgentId, Role};

use super::matcher::LAUNCHES_MAX;
use super::queue::ClassId;
use super::shortlist::Shortlist;
use super::vacancies::Vacancies;
use super::{Scheduler, Step};
use crate::host::View;
use crate::model::{Amounts, State, Workload};
use crate::placement::{
    Demand, Scorer, allowance, allowance_after_offers, assign, available, available_quantities,
    consumption, quota_allowance,
};
use crate::preemption::{is_withheld, may_borrow};
use crate::services::Contacts;

/// The number of agents that the searches of one round visit before the rest is deferred.
const VISITS_MAX: usize = 20_000;
/// The number of classes, beyond one per changed agent, that one round unblocks.
const UNBLOCKED_MAX: usize = 16;

/// What decides whether work may use an agent, besides its demand.
#[derive(Clone, Copy)]
pub(super) struct Gate<'a> {
    pub(super) state: &'a State,
    pub(super) view: View<'a>,
    pub(super) contacts: &'a Contacts,
}

impl Gate<'_> {
    /// Counts the instances that may go to an agent besides `taken`, whatever it has available.
    pub(super) fn allowance(self, demand: &Demand, agent: &Agent, taken: Amounts) -> usize {
        if self.contacts.is_silent(agent) {
            return 0;
        }
        allowance((self.state, self.view), demand, agent, taken)
    }

    /// Counts the instances, up to a whole gang, that fit into the available resources of an agent.
    pub(super) fn copies(self, demand: &Demand, agent: &Agent) -> usize {
        if !demand.concerns(agent.id) || self.state.is_excluded(agent.id) {
            return 0;
        }
        match demand.copies(self.view, agent, &available(agent)) {
            copies if copies == 0 || self.contacts.is_silent(agent) => 0,
            copies => copies.min(allowance_after_offers((self.state, self.view), demand, agent)),
        }
    }

    fn is_within_quota(self, consumption: &BTreeMap<&str, Quantities>, demand: &Demand) -> bool {
        quota_allowance((self.state, self.view), consumption, demand, Amounts::default())
            >= demand.together()
    }
}

impl Step<'_> {
    /// Searches for the waiting instances that changed, and for the blocked ones that fit on `changed` agents.
    pub(super) fn request_offers(&mut self, changed: &BTreeSet<AgentId>) {
        if !changed.is_empty() {
            self.scheduler.agenda.gathered.clear();
        }
        self.unblock(changed);
        let (mut candidates, mut refreshed) = (BTreeSet::new(), BTreeSet::<Role>::new());
        let (mut visits, mut blocked, mut ready) = (0, Vec::new(), Vec::new());
        let mut scorer = Scorer::new(&self.scheduler.state);
        while visits < VISITS_MAX
            && let Some(id) = self.scheduler.agenda.waiting.next_search()
        {
            visits += 1;
            let found = self.search(id, &mut scorer, &mut visits);
            let queue = &mut self.scheduler.agenda.waiting;
            if found.is_empty() {
                blocked.extend(
                    queue.class(id).is_none_or(|class| class.shape.moved.is_none()).then_some(id),
                );
                continue;
            }
            queue.change(id, |class| {
                if std::mem::take(&mut class.needs_revive) {
                    refreshed.insert(class.shape.needs.role.clone());
                    candidates.extend(&found);
                }
            });
            ready.push((id, found));
        }
        self.preempt_all(&blocked);
        if !changed.is_empty() || !ready.is_empty() {
            self.hold_against_roles();
        }
        if std::mem::take(&mut self.scheduler.agenda.roles) || visits > 0 {
            self.update_suppression(&refreshed);
        }
        candidates.retain(|it| !self.scheduler.state.is_excluded(*it));
        let has_candidates = !candidates.is_empty();
        if has_candidates {
            self.host.allocate(candidates.into_iter().collect(), self.scheduler.state.exclusions());
        }
        for (id, found) in &ready {
            self.reclaim_offers(*id, found);
        }
        if has_candidates && self.framework().is_some_and(|own| own.offers.is_empty()) {
            self.host.request_allocation();
        }
    }

    /// Finds agents for the first entry of a class, and records whether the class is blocked.
    fn search(&mut self, id: ClassId, scorer: &mut Scorer, visits: &mut usize) -> Vec<AgentId> {
        let queue = &self.scheduler.agenda.waiting;
        let Some(class) = queue.class(id).filter(|it| it.is_stale || !it.is_blocked) else {
            return Vec::new();
        };
        let (was_blocked, wanted) = (class.is_blocked, class.instances.min(LAUNCHES_MAX));
        let (seed, view) = (self.host.random(), self.host.view());
        let Scheduler { state, agenda, contacts, .. } = &mut *self.scheduler;
        let Some((workload, waiting)) = agenda.waiting.head(id) else { return Vec::new() };
        let gate = Gate { state, view, contacts };
        let found =
            find(gate, (&mut agenda.vacancies, scorer), (&waiting.demand, wanted), seed, visits);
        agenda.lending.has_demand |= found.is_empty() && may_borrow(state, view, &waiting.demand);
        let is_flipped = was_blocked != found.is_empty();
        // Only the plan of a service depends on the result, and a service is alone in its class.
        if is_flipped && matches!(workload, Workload::Service(_)) {
            agenda.workloads.insert(workload.clone());
        }
        agenda.waiting.change(id, |class| {
            (class.is_blocked, class.is_stale) = (found.is_empty(), false);
            class.needs_revive |= is_flipped;
        });
        found
    }

    /// Requests searches for the first blocked classes that fit on a changed agent.
    fn unblock(&mut self, changed: &BTreeSet<AgentId>) {
        let Scheduler { state, agenda, contacts, .. } = &mut *self.scheduler;
        if agenda.waiting.is_empty() {
            return agenda.vacancies.clear();
        }
        for agent in changed {
            agenda.vacancies.forget(*agent);
        }
        if changed.is_empty() || agenda.waiting.blocked().next().is_none() {
            return;
        }
        let view = self.host.view();
        let (gate, consumption) = (Gate { state, view, contacts }, consumption(state, view));
        let agents = changed.iter().filter_map(|id| view.cluster.agents.get(id));
        let agents: Vec<_> = agents.map(|it| (it, available_quantities(it))).collect();
        let fits = |id: &ClassId| {
            let Some((_, waiting)) = agenda.waiting.head(*id) else { return false };
            let demand = &waiting.demand;
            let mut vacant = agents.iter().filter(|(_, it)| demand.may_fit(it)).peekable();
            !demand.is_preemptible
                && vacant.peek().is_some()
                && (!demand.pinned.is_empty() || gate.is_within_quota(&consumption, demand))
                && vacant.any(|(agent, _)| gate.copies(demand, agent) > 0)
        };
        let most = UNBLOCKED_MAX + changed.len();
        let mut fitting: Vec<ClassId> = Vec::new();
        for role in agenda.waiting.roles() {
            // Every role gets at least one, so that the allocator can choose among all.
            let left = most.saturating_sub(fitting.len()).max(1);
            fitting.extend(
                agenda.waiting.blocked_in(role).map(|it| it.class).filter(&fits).take(left),
            );
        }
        agenda.has_overlooked_classes |= fitting.len() >= most;
        for id in fitting {
            agenda.waiting.search(id);
        }
    }
}

/// Finds a few more suitable agents than `wanted`, the best ones first. A gang gets none unless all of it fits.
/// `scorer` counts the best ones as used, so that the searches of one round do not all choose the same agents.
pub(super) fn find(
    gate: Gate<'_>,
    (vacancies, scorer): (&mut Vacancies, &mut Scorer),
    (demand, wanted): (&Demand, usize),
    seed: u64,
    visits: &mut usize,
) -> Vec<AgentId> {
    let Gate { state, view, .. } = gate;
    let pinned = demand.pinned.iter().filter_map(|it| view.cluster.agents.get(&it.agent));
    let pinned = pinned.filter(|it| gate.copies(demand, it) > 0);
    let mut found: Vec<(&Agent, usize)> = pinned.map(|it| (&**it, 1)).collect();
    let returning = found.len();
    *visits += demand.pinned.len();
    if demand.count > 0
        && !demand.is_preemptible
        && gate.is_within_quota(&consumption(state, view), demand)
    {
        let mut shortlist = Shortlist::new(gate, demand, wanted + 2);
        *visits += vacancies.search(view.cluster, (demand.needs.total(), seed), |agent| {
            if !demand.takes_new(agent.id) {
                return ControlFlow::Continue(());
            }
            shortlist.add(scorer.score((state, view), demand, agent), agent)
        });
        found.extend(shortlist.finish());
    }
    if found.len() > returning && state.allows_evictions() && !view.cluster.quotas.is_empty() {
        *visits += view.cluster.agents.len();
        if is_withheld(state, view, demand) {
            found.truncate(returning);
        }
    }
    let mut agents: Vec<AgentId> = Vec::new();
    if demand.is_gang {
        let Some(chosen) = assign(view, demand, &found) else { return agents };
        agents.extend(chosen.into_iter().map(|position| found[position].0.id));
        found.truncate(wanted + 2);
    }
    agents.extend(found.into_iter().take(LAUNCHES_MAX + 2).map(|(agent, _)| agent.id));
    for agent in agents.iter().take(wanted) {
        scorer.place(*agent, &demand.needs);
    }
    agents
}
