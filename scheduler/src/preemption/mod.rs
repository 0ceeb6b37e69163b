//! Chooses the tasks to evict for work that fits on no agent.

mod candidates;
mod quota;

use std::collections::BTreeMap;

use statemachine::AgentId;
use statemachine::agent::Agent;
use statemachine::resources::Resources;

use self::candidates::{Candidate, Candidates};
use self::quota::Quotas;
use crate::host::View;
use crate::model::{Eviction, State, Workload};
use crate::placement::{Demand, exceeded_limit};

/// The number of agents with a solution, beyond those needed, after which the search takes the best so far.
const ALTERNATIVES_MAX: usize = 32;

/// Returns up to `count` evictions on different agents, each of which makes room for one waiting instance. Agents where
/// the victims have the lowest priority come first, and then those with the fewest victims.
pub fn select(
    state: &State,
    view: View<'_>,
    claimant: &Workload,
    demand: &Demand,
    count: usize,
) -> Vec<Eviction> {
    if state.preemptible.is_empty() || count == 0 {
        return Vec::new();
    }
    let mut search = Search {
        view,
        demand: demand.clone(),
        quotas: Quotas::new(state, view, &demand.needs),
        candidates: Candidates::new(state, view, claimant),
    };
    let claimed = state.claims.values().filter(|it| it.claimant == *claimant);
    let mut placed = 0;
    for claim in claimed {
        search.demand.place(view, claim.agent, None);
        placed += 1;
    }
    let mut ranked: BTreeMap<(i32, usize, AgentId), &Agent> = BTreeMap::new();
    for agent in view.cluster.agents.values().filter(|it| !state.claims.contains_key(&it.id)) {
        if let Some(victims) = search.victims_on(agent) {
            let highest = victims.iter().map(|it| it.priority).max().unwrap_or_default();
            ranked.insert((highest, victims.len(), agent.id), agent);
            if ranked.len() >= count + ALTERNATIVES_MAX {
                break;
            }
        }
    }
    let mut evictions = Vec::new();
    for agent in ranked.into_values() {
        if evictions.len() == count
            || exceeded_limit(view, demand, placed + evictions.len() + 1).is_some()
        {
            break;
        }
        // The earlier evictions may have used up a service's spare instances or a role's surplus.
        let Some(victims) = search.victims_on(agent) else { continue };
        search.commit(agent.id, &victims);
        evictions.push(Eviction {
            at: view.now,
            agent: agent.id,
            claimant: claimant.clone(),
            role: demand.needs.role.clone(),
            priority: demand.priority,
            victims: victims.iter().flat_map(Candidate::victims).collect(),
        });
    }
    evictions
}

struct Search<'a> {
    view: View<'a>,
    demand: Demand,
    quotas: Quotas<'a>,
    candidates: Candidates<'a>,
}

impl<'a> Search<'a> {
    /// Returns a minimal set of candidates whose resources make one instance fit. Resources on offer do not count,
    /// because their framework may use them.
    fn victims_on(&self, agent: &Agent) -> Option<Vec<Candidate<'a>>> {
        if !self.demand.takes_new(agent.id) {
            return None;
        }
        let is_outranked = |it: &Candidate<'_>| {
            it.priority < self.demand.priority || self.quotas.may_reclaim(it.role)
        };
        let candidates = self.candidates.on(agent, is_outranked);
        if candidates.is_empty() || self.demand.admits(self.view, agent).is_err() {
            return None;
        }
        let free = agent.total.without(&agent.used).without(&agent.offered);
        let mut chosen: Vec<Candidate<'a>> = Vec::new();
        for candidate in candidates {
            chosen.push(candidate);
            if !self.candidates.can_spare(&chosen) || !self.quotas.can_spare(&chosen) {
                chosen.pop();
            } else if self.makes_room(agent, &free, &chosen) {
                return Some(self.minimize(agent, &free, chosen));
            }
        }
        None
    }

    /// Spares the candidates that are not needed, highest priority first.
    fn minimize(
        &self,
        agent: &Agent,
        free: &Resources,
        mut chosen: Vec<Candidate<'a>>,
    ) -> Vec<Candidate<'a>> {
        for position in (0..chosen.len() - 1).rev() {
            let spared = chosen.remove(position);
            if !self.makes_room(agent, free, &chosen) {
                chosen.insert(position, spared);
            }
        }
        chosen
    }

    fn makes_room(&self, agent: &Agent, free: &Resources, victims: &[Candidate<'_>]) -> bool {
        let mut pool = free.clone();
        for victim in victims {
            pool.add_all(&victim.resources);
        }
        self.demand.fit(self.view, agent, &pool, 0).is_ok() && self.quotas.leaves_headroom(victims)
    }

    fn commit(&mut self, agent: AgentId, victims: &[Candidate<'a>]) {
        self.demand.place(self.view, agent, None);
        self.quotas.commit(victims);
        self.candidates.commit(victims);
    }
}
