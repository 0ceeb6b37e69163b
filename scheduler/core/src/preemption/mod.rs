//! Chooses the tasks to evict for work that fits on no agent.

mod candidates;
mod quota;
mod recall;

use std::collections::BTreeMap;

use statemachine::agent::Agent;
use statemachine::offer::Offer;
use statemachine::resources::Resources;
use statemachine::{AgentId, OfferId};

use self::candidates::{Candidate, Candidates};
use self::quota::Quotas;
pub(crate) use self::recall::{ActiveGuarantees, recall};
use crate::host::View;
use crate::model::{Eviction, State, Victim, Workload};
use crate::placement::{
    Demand, Explanation, binding_holds, explain, foreign_offers, own_pool, without_overuse,
};

/// The number of agents with a solution, beyond those needed, after which the search takes the best so far.
const ALTERNATIVES_MAX: usize = 32;

/// The maximum number of instances that one eviction makes room for. One ACCEPT launches them.
const INSTANCES_MAX: usize = 64;

/// Returns whether the free resources that a demand could use are kept for the guarantees of other roles.
pub fn is_withheld(state: &State, view: View<'_>, demand: &Demand) -> bool {
    state.allows_evictions() && !Quotas::new(state, view, &demand.needs).leaves_headroom(&[])
}

/// Returns whether a demand may run on lent capacity: that of a preemptible job, or of a job in a preemptible role.
pub fn may_borrow(state: &State, view: View<'_>, demand: &Demand) -> bool {
    demand.is_preemptible
        || !view.cluster.quotas.is_empty()
            && matches!(demand.workload, Some(Workload::Job(_)))
            && state.preemptible_priority(&demand.needs.role).is_some()
}

/// Explains why the instances of a demand wait, including the guarantees of other roles.
pub fn explain_wait(state: &State, view: View<'_>, demand: &Demand) -> Explanation {
    if may_borrow(state, view, demand)
        && (demand.is_preemptible || is_withheld(state, view, demand))
    {
        let guarantee = ActiveGuarantees::new(state, view).withholding_role(demand.needs.total());
        return Explanation { guarantee: guarantee.cloned(), ..explain(state, view, demand) };
    }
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
    let runs = state.jobs.values().flat_map(|job| job.specs().map(|it| &it.task));
    let specs = services.chain(runs);
    let preemptible = specs.filter(|it| state.preemptible_priority(&it.needs.role).is_some());
    state.preemptible.values().copied().chain(preemptible.map(|it| it.priority)).min()
}

/// Iterates over the offers of an agent that other frameworks have in preemptible roles.
pub(crate) fn preemptible_offers<'a>(
    state: &'a State,
    view: View<'a>,
    agent: &'a Agent,
) -> impl Iterator<Item = &'a Offer> {
    foreign_offers(state, view, agent)
        .filter(move |it| state.preemptible_priority(&it.role).is_some())
}

/// Returns the offers to rescind so that up to `count` instances fit on `agents` without any eviction, with their
/// agents. An offer yields to the same work as a task would.
pub(crate) fn rescissions(
    (state, view): (&State, View<'_>),
    demand: &Demand,
    agents: &[AgentId],
    count: usize,
) -> Vec<(AgentId, OfferId)> {
    let agents: Vec<&Agent> =
        agents.iter().filter_map(|it| view.cluster.agents.get(it)).map(|it| &**it).collect();
    if agents.iter().all(|it| preemptible_offers(state, view, it).next().is_none()) {
        return Vec::new();
    }
    let (quotas, mut rescinded) = (Quotas::new(state, view, &demand.needs), Vec::new());
    let (mut missing, mut held) = (count, Vec::new());
    for agent in agents {
        let mut pool = own_pool(state, view, agent);
        let (short, fitting) = (quotas.shortages(&pool), demand.copies(view, agent, &pool));
        let offers = preemptible_offers(state, view, agent).filter(|it| {
            state.preemptible_priority(&it.role) < Some(demand.priority)
                || quotas.may_reclaim(&it.role, &short)
        });
        let offers: Vec<&Offer> = offers.collect();
        for offer in &offers {
            pool.add_all(&offer.resources);
        }
        missing = missing.saturating_sub(fitting);
        held.push((offers, demand.copies(view, agent, &pool).saturating_sub(fitting)));
    }
    for (offers, gained) in held {
        if missing > 0 && gained > 0 {
            missing = missing.saturating_sub(gained);
            rescinded.extend(offers.iter().map(|it| (it.agent, it.id)));
        }
    }
    rescinded
}

/// Returns evictions on different agents that together make room for up to `count` waiting instances. Agents where the
/// victims have the lowest priority come first, and then those with the fewest victims.
///
/// A gang gets room for all its tasks or for none. Its evictions also claim the agents that need no victim.
pub fn select(
    state: &State,
    view: View<'_>,
    claimant: &Workload,
    demand: &Demand,
    mut count: usize,
) -> Vec<Eviction> {
    if !state.allows_evictions() || demand.is_preemptible || count == 0 {
        return Vec::new();
    }
    let mut search = Search {
        state,
        view,
        demand: demand.clone(),
        quotas: Quotas::new(state, view, &demand.needs),
        candidates: Candidates::new(state, view, claimant, demand),
        pools: BTreeMap::new(),
    };
    for claim in state.claims.values().filter(|it| it.claimant == *claimant) {
        (0..claim.instances).for_each(|_| search.demand.place(view, claim.agent, None));
    }
    let is_open = |it: &&Agent| {
        !state.is_excluded(it.id)
            && binding_holds(state, view.now, demand)
                .all(|(_, hold)| !hold.agents.contains_key(&it.id))
    };
    let agents = || view.cluster.agents.values().map(|it| &**it).filter(is_open);
    let mut evictions: Vec<Eviction> = Vec::new();
    let mut claim = |agent: AgentId, (victims, instances): (Vec<Victim>, usize)| {
        if let Some(earlier) = evictions.iter_mut().find(|it| it.agent == agent) {
            (earlier.victims, earlier.instances) = (victims, earlier.instances + instances);
        } else if instances > 0 {
            let (claimant, role, priority) =
                (claimant.clone(), demand.needs.role.clone(), demand.priority);
            let at = view.now;
            evictions.push(Eviction {
                at,
                agent,
                claimant,
                role,
                priority,
                instances,
                victims,
                framework: None,
            });
        }
        instances
    };
    if demand.is_gang {
        for agent in agents() {
            count -= claim(agent.id, search.fill(agent, None, count));
        }
    }
    let mut ranked: BTreeMap<(i32, usize, AgentId), &Agent> = BTreeMap::new();
    for agent in agents() {
        if let Some(victims) = search.victims_on(agent, None, |_| true) {
            let highest = victims.iter().map(Candidate::rank).max().unwrap_or_default();
            ranked.insert((highest, victims.iter().map(Candidate::cost).sum(), agent.id), agent);
            if ranked.len() >= count + ALTERNATIVES_MAX {
                break;
            }
        }
    }
    for ((highest, ..), agent) in ranked {
        let (highest, most) =
            if demand.is_gang { (i32::MAX, count) } else { (highest, count.min(INSTANCES_MAX)) };
        count -= claim(agent.id, search.fill(agent, Some(highest), most));
    }
    let is_useless =
        demand.is_gang && (count > 0 || evictions.iter().all(|it| it.victims.is_empty()));
    if is_useless { Vec::new() } else { evictions }
}

struct Search<'a> {
    state: &'a State,
    view: View<'a>,
    demand: Demand,
    quotas: Quotas<'a>,
    candidates: Candidates<'a>,
    /// What is left of the agents on which instances are placed.
    pools: BTreeMap<AgentId, Resources>,
}

impl<'a> Search<'a> {
    /// Returns what an agent has without an eviction. Offers in other roles do not count, because their frameworks
    /// may use them.
    fn pool(&self, agent: &Agent) -> Resources {
        self.pools.get(&agent.id).cloned().unwrap_or_else(|| {
            let mut pool = own_pool(self.state, self.view, agent);
            let offers = preemptible_offers(self.state, self.view, agent);
            offers.for_each(|it| pool.add_all(&it.resources));
            pool
        })
    }

    /// Makes room for up to `count` instances on one agent, with victims up to a priority. Returns the victims and the
    /// number of instances.
    fn fill(&mut self, agent: &Agent, highest: Option<i32>, count: usize) -> (Vec<Victim>, usize) {
        let (mut victims, mut pool, mut placed) = (Vec::<Victim>::new(), self.pool(agent), 0);
        while placed < count {
            if placed == 0 && highest.is_some() || !self.makes_room(agent, &pool, &[]) {
                let is_left = |it: &Candidate<'_>| {
                    Some(it.rank()) <= highest && it.victims().all(|it| !victims.contains(&it))
                };
                let chosen = highest.and_then(|_| self.victims_on(agent, Some(&pool), is_left));
                let Some(chosen) = chosen else { break };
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
            placed += 1;
        }
        if placed > 0 {
            self.pools.insert(agent.id, pool);
        }
        (victims, placed)
    }

    /// Returns a minimal set of candidates whose resources make one instance fit, with `pool` or else the agent's own.
    fn victims_on(
        &self,
        agent: &Agent,
        pool: Option<&Resources>,
        filter: impl Fn(&Candidate<'_>) -> bool,
    ) -> Option<Vec<Candidate<'a>>> {
        if !self.demand.takes_new(agent.id) || agent.tasks.is_empty() {
            return None;
        }
        let free = pool.cloned().unwrap_or_else(|| self.pool(agent));
        let short = self.quotas.shortages(&free);
        let is_outranked = |it: &Candidate<'_>| {
            it.priority < self.demand.priority
                || it.ground.is_some()
                || self.quotas.may_reclaim(it.role, &short)
                || crate::planted("HigherPriorityEvicted")
        };
        let candidates = self.candidates.on(agent, |it| is_outranked(it) && filter(it));
        if candidates.is_empty() || self.demand.admits(self.view, agent).is_err() {
            return None;
        }
        let mut chosen: Vec<Candidate<'a>> = Vec::new();
        for candidate in candidates {
            chosen.push(candidate);
            if !self.candidates.can_spare(&chosen) || !self.quotas.can_spare(&chosen, &short) {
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
        let pool = without_overuse(self.state, &self.demand, agent.id, &pool);
        self.demand.fit(self.view, agent, &pool, 0).is_ok()
            && self.quotas.leaves_headroom(victims)
            && self.quotas.is_within_limits(victims)
    }
}
