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
use crate::model::{Eviction, State, Victim, Workload};
use crate::placement::{Demand, Explanation, explain};

/// The number of agents with a solution, beyond those needed, after which the search takes the best so far.
const ALTERNATIVES_MAX: usize = 32;

/// The maximum number of instances that one eviction makes room for. One ACCEPT launches them.
const INSTANCES_MAX: usize = 64;

/// Returns whether the free resources that a demand could use are kept for the guarantees of other roles.
pub fn is_withheld(state: &State, view: View<'_>, demand: &Demand) -> bool {
    !state.preemptible.is_empty() && !Quotas::new(state, view, &demand.needs).leaves_headroom(&[])
}

/// Explains why the instances of a demand wait, including the guarantees of other roles.
pub fn explain_wait(state: &State, view: View<'_>, demand: &Demand) -> Explanation {
    // A stateful instance returns to its reservation, which no guarantee affects.
    let quotas = (demand.count > 0).then(|| Quotas::new(state, view, &demand.needs));
    Explanation {
        guarantee: quotas.and_then(|it| it.withholding_role(&[])).cloned(),
        ..explain(state, view, demand)
    }
}

/// Returns the lowest priority that a preemptible task can have.
pub(crate) fn lowest_priority(state: &State) -> Option<i32> {
    let services = state.services.values().map(|it| &it.current.spec);
    let runs = state.jobs.values().flat_map(|job| job.started().map(|it| &job.spec_of(it).task));
    let specs = services.chain(runs);
    let preemptible = specs.filter(|it| state.preemptible_priority(&it.needs.role).is_some());
    state.preemptible.values().copied().chain(preemptible.map(|it| it.priority)).min()
}

/// Returns evictions on different agents that together make room for up to `count` waiting instances. Agents where the
/// victims have the lowest priority come first, and then those with the fewest victims.
pub fn select(
    state: &State,
    view: View<'_>,
    claimant: &Workload,
    demand: &Demand,
    mut count: usize,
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
    for claim in state.claims.values().filter(|it| it.claimant == *claimant) {
        (0..claim.instances).for_each(|_| search.demand.place(view, claim.agent, None));
    }
    let mut ranked: BTreeMap<(i32, usize, AgentId), &Agent> = BTreeMap::new();
    for agent in view.cluster.agents.values().filter(|it| !state.is_excluded(it.id)) {
        if let Some(victims) = search.victims_on(agent, None, |_| true) {
            let highest = victims.iter().map(|it| it.priority).max().unwrap_or_default();
            ranked.insert((highest, victims.len(), agent.id), agent);
            if ranked.len() >= count + ALTERNATIVES_MAX {
                break;
            }
        }
    }
    let mut evictions = Vec::new();
    for ((highest, ..), agent) in ranked {
        let (victims, instances) = search.fill(agent, highest, count.min(INSTANCES_MAX));
        if instances > 0 {
            let (claimant, role, priority) =
                (claimant.clone(), demand.needs.role.clone(), demand.priority);
            evictions.push(Eviction {
                at: view.now,
                agent: agent.id,
                claimant,
                role,
                priority,
                instances,
                victims,
            });
            count -= instances;
        }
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
    /// Makes room for up to `count` instances on one agent, with victims up to a priority. Returns the victims and the
    /// number of instances.
    fn fill(&mut self, agent: &Agent, highest: i32, count: usize) -> (Vec<Victim>, usize) {
        let (mut victims, mut pool) = (Vec::<Victim>::new(), agent.free());
        for placed in 0..count {
            if placed == 0 || !self.makes_room(agent, &pool, &[]) {
                let is_left = |it: &Candidate<'_>| {
                    it.priority <= highest && it.victims().all(|it| !victims.contains(&it))
                };
                let Some(chosen) = self.victims_on(agent, Some(&pool), is_left) else {
                    return (victims, placed);
                };
                self.quotas.release_all(&chosen);
                self.candidates.commit(&chosen);
                for it in &chosen {
                    pool.add_all(&it.resources);
                    victims.extend(it.victims());
                }
            }
            if let Ok((_, rest, _)) = self.demand.fit(self.view, agent, &pool, 0) {
                pool = rest;
            }
            self.demand.place(self.view, agent.id, None);
            self.quotas.charge(&self.demand.needs);
        }
        (victims, count)
    }

    /// Returns a minimal set of candidates whose resources make one instance fit, with `pool` or else the agent's free
    /// resources. Those on offer do not count, because their framework may use them.
    fn victims_on(
        &self,
        agent: &Agent,
        pool: Option<&Resources>,
        filter: impl Fn(&Candidate<'_>) -> bool,
    ) -> Option<Vec<Candidate<'a>>> {
        if !self.demand.takes_new(agent.id) {
            return None;
        }
        let is_outranked = |it: &Candidate<'_>| {
            it.priority < self.demand.priority
                || self.quotas.may_reclaim(it.role)
                || crate::planted("HigherPriorityEvicted")
        };
        let candidates = self.candidates.on(agent, |it| is_outranked(it) && filter(it));
        if candidates.is_empty() || self.demand.admits(self.view, agent).is_err() {
            return None;
        }
        let free = pool.cloned().unwrap_or_else(|| agent.free());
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
        self.demand.fit(self.view, agent, &pool, 0).is_ok()
            && self.quotas.leaves_headroom(victims)
            && self.quotas.is_within_limits(victims)
    }
}
