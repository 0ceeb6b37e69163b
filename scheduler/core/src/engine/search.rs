//! Requests offers only while an agent could take a waiting instance, and first for those agents.
//!
//! The allocator still decides which framework receives them. The search only avoids offers that would be declined.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use statemachine::agent::Agent;
use statemachine::resources::Quantities;
use statemachine::{AgentId, Role};

use super::Step;
use crate::host::View;
use crate::model::State;
use crate::placement::{Demand, available, available_quantities, exceeded_limit};
use crate::preemption::is_withheld;

/// The number of agents that the searches of one round visit before the rest is deferred.
const VISITS_MAX: usize = 200_000;

impl Step<'_> {
    /// Searches for the waiting instances that changed, and for the blocked ones that fit on `changed` agents.
    pub(super) fn request_offers(&mut self, changed: &BTreeSet<AgentId>) {
        self.unblock(changed);
        let (mut candidates, mut refreshed) = (BTreeSet::new(), BTreeSet::<Role>::new());
        let (mut visits, mut has_searched) = (0, false);
        let mut blocked = Vec::new();
        while visits < VISITS_MAX
            && let Some(id) = self.scheduler.agenda.searches.pop_first()
        {
            let (seed, view) = (self.host.random(), self.host.view());
            let (state, agenda) = (&self.scheduler.state, &mut self.scheduler.agenda);
            let Some(waiting) = agenda.waiting.get_mut(&id) else { continue };
            let found = search((state, view), &waiting.demand, seed, &mut visits);
            has_searched = true;
            if waiting.is_blocked != found.is_empty() {
                waiting.is_blocked = found.is_empty();
                waiting.needs_revive = true;
                agenda.workloads.insert(id.clone());
            }
            if found.is_empty() && !state.preemptible.is_empty() {
                blocked.push((Reverse(waiting.demand.priority), waiting.since, id));
            }
            if !found.is_empty() && std::mem::take(&mut waiting.needs_revive) {
                refreshed.insert(waiting.demand.needs.role.clone());
                candidates.extend(found);
            }
        }
        blocked.sort();
        self.preempt_all(blocked.into_iter().map(|(.., id)| id).collect());
        if std::mem::take(&mut self.scheduler.agenda.roles) || has_searched {
            self.update_suppression(&refreshed);
        }
        candidates.retain(|it| !self.scheduler.state.is_excluded(*it));
        if candidates.is_empty() {
            return;
        }
        self.host.allocate(candidates.into_iter().collect());
        if self.framework().is_some_and(|own| own.offers.is_empty()) {
            self.host.request_allocation();
        }
    }

    fn unblock(&mut self, changed: &BTreeSet<AgentId>) {
        let (view, agenda) = (self.host.view(), &mut self.scheduler.agenda);
        if changed.is_empty() || agenda.waiting.is_empty() {
            return;
        }
        let agents = changed.iter().filter_map(|id| view.cluster.agents.get(id));
        let agents: Vec<_> = agents.map(|it| (it, available_quantities(it))).collect();
        for (id, waiting) in agenda.waiting.iter().filter(|(_, it)| it.is_blocked) {
            if agents
                .iter()
                .any(|(agent, quantities)| suits(view, &waiting.demand, agent, quantities))
            {
                agenda.searches.insert(id.clone());
            }
        }
    }
}

fn suits(view: View<'_>, demand: &Demand, agent: &Agent, quantities: &Quantities) -> bool {
    demand.may_fit(quantities)
        && demand.concerns(agent.id)
        && demand.fit(view, agent, &available(agent), 0).is_ok()
}

/// Finds a few more suitable agents than instances wait, from a random position, and the best ones first.
fn search(
    (state, view): (&State, View<'_>),
    demand: &Demand,
    seed: u64,
    visits: &mut usize,
) -> Vec<AgentId> {
    let agents = &view.cluster.agents;
    let mut found: Vec<(u32, AgentId)> = Vec::new();
    let is_suitable = |agent: &Agent| {
        suits(view, demand, agent, &available_quantities(agent)) && !state.is_excluded(agent.id)
    };
    let pinned = demand.pinned.iter().filter_map(|it| agents.get(&it.agent));
    found.extend(pinned.filter(|it| is_suitable(it)).map(|it| (0, it.id)));
    *visits += demand.pinned.len() + 1;
    if !state.preemptible.is_empty() && !view.cluster.quotas.is_empty() {
        *visits += agents.len();
    }
    if demand.count > 0
        && exceeded_limit(view, demand, 1).is_none()
        && !is_withheld(state, view, demand)
    {
        let last = agents.get_max().map_or(0, |(id, _)| id.0);
        let start = AgentId((seed % (u64::from(last) + 1)) as u32);
        let mut missing = demand.count + 2;
        for (id, agent) in agents.range(start..).chain(agents.range(..start)) {
            *visits += 1;
            if is_suitable(agent) {
                let penalty = demand.penalty(agent);
                found.push((penalty, *id));
                missing -= usize::from(penalty == 0);
                if missing == 0 {
                    break;
                }
            }
        }
    }
    found.sort_by_key(|(penalty, _)| *penalty);
    found.into_iter().take(demand.len() + 2).map(|(_, id)| id).collect()
}
