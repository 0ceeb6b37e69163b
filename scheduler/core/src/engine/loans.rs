//! Finds the resources for a borrower's next task or gang: regular ones if possible, and otherwise revocable CPUs.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use statemachine::AgentId;
use statemachine::agent::Agent;
use statemachine::resources::{Name, Resource, Resources, Scalar, Value};

use super::matcher::RIVALS_MAX;
use super::search::Gate;
use super::vacancies::Vacancies;
use crate::model::{Amounts, Criterion, Owner};
use crate::placement::{Allocation, Demand, Scorer, assign, consumption, quota_allowance};
use crate::preemption::ActiveGuarantees;

/// The number of agents with room, beyond one for each task, that a search compares.
const SAMPLE_MAX: usize = 32;

/// The resources of one task.
#[derive(Clone)]
pub(super) struct Loan {
    pub(super) agent: AgentId,
    pub(super) allocation: Allocation,
    pub(super) grounds: Vec<Criterion>,
}

/// The search for one borrower.
pub(super) struct LoanSearch<'a> {
    gate: Gate<'a>,
    demand: &'a Demand,
    /// The demand without its CPUs, if those may be revocable.
    without_cpus: Option<Demand>,
    /// The number of tasks with regular CPUs that the quotas admit.
    regular: usize,
    seed: u64,
}

/// An agent, and the tasks that fit on it.
type Place<'a> = (&'a Agent, Vec<Allocation>);

fn is_revocable(allocation: &Allocation) -> bool {
    allocation.tasks.iter().flatten().any(|resource| resource.revocable)
}

impl<'a> LoanSearch<'a> {
    /// Returns `None` if the quotas admit no task or gang. `awaited` is the part of the role's limit that other work
    /// waits for.
    pub(super) fn new(
        gate: Gate<'a>,
        demand: &'a Demand,
        awaited: Amounts,
        seed: u64,
    ) -> Option<Self> {
        let Gate { state, view, .. } = gate;
        let (consumption, guarantees) =
            (consumption(state, view), ActiveGuarantees::new(state, view));
        let admitted = |demand: &Demand| {
            let by_limits = quota_allowance((state, view), &consumption, demand, awaited);
            by_limits.min(guarantees.allowance(demand.needs.total()))
        };
        let may_be_revocable = demand.is_preemptible && demand.needs.tasks.len() == 1;
        let without_cpus = (may_be_revocable && demand.needs.total().cpus.0 > 0).then(|| {
            let mut rest = demand.clone();
            for task in &mut Arc::make_mut(&mut rest.needs).tasks {
                task.cpus = Scalar(0);
            }
            rest
        });
        let regular = admitted(demand);
        let is_admitted = without_cpus.as_ref().map_or(regular, admitted) >= demand.together();
        is_admitted.then_some(Self { gate, demand, without_cpus, regular, seed })
    }

    /// Selects the resources of the next task or gang among the free ones of the open agents.
    pub(super) fn find(
        &self,
        vacancies: &mut Vacancies,
        is_open: impl Fn(&Agent) -> bool,
    ) -> Option<Vec<Loan>> {
        let (demand, mut places, mut regular) = (self.demand, Vec::new(), self.regular);
        vacancies.search(self.gate.view.cluster, (demand.needs.total(), self.seed), |agent| {
            if is_open(agent) {
                places.extend(self.fill(agent, agent.free(), &mut regular));
            }
            if self.has_enough(&places, SAMPLE_MAX) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        let scorer = Scorer::new(self.gate.state);
        let score = |agent: &Agent| scorer.score((self.gate.state, self.gate.view), demand, agent);
        places.sort_by_cached_key(|(agent, tasks)| {
            (tasks.first().is_some_and(is_revocable), score(agent))
        });
        let ranking: Vec<_> = places
            .iter()
            .take(demand.together() + RIVALS_MAX)
            .map(|(agent, _)| (agent.id, score(agent)))
            .collect();
        let mut loans = self.choose(places)?;
        for loan in &mut loans {
            let mut ranked = ranking
                .iter()
                .skip_while(|(agent, _)| *agent != loan.agent)
                .map(|(_, score)| score);
            loan.grounds = match (demand.binding_ground(loan.agent), ranked.next()) {
                (None, Some(own)) if !demand.is_gang => {
                    own.grounds(ranked.filter(|rival| *rival >= own))
                }
                (binding, _) => vec![binding.unwrap_or(Criterion::Gang)],
            };
        }
        Some(loans)
    }

    /// Returns the first agents on which the next task or gang will fit once other jobs' borrowers have ended.
    pub(super) fn awaited_agents(&self) -> BTreeSet<AgentId> {
        let Gate { state, view, .. } = self.gate;
        let (mut places, mut regular) = (Vec::new(), self.regular);
        for agent in view.cluster.agents.values() {
            let mut pool = agent.free();
            let others = agent.tasks.iter().filter(|key| {
                state.is_borrower(key)
                    && state.owners.get(&key.task).map(Owner::workload) != self.demand.workload
            });
            for task in
                others.filter_map(|key| view.cluster.tasks.get(key)).filter(|task| task.holds())
            {
                pool.add_all(&task.resources);
            }
            places.extend(self.fill(agent, pool, &mut regular));
            if self.has_enough(&places, 0) {
                break;
            }
        }
        self.choose(places).into_iter().flatten().map(|loan| loan.agent).collect()
    }

    fn has_enough(&self, places: &[Place<'_>], alternatives: usize) -> bool {
        // The first agents may not satisfy the constraints of a gang together.
        let is_exhaustive = self.demand.is_gang && !self.demand.needs.constraints.is_empty();
        !is_exhaustive && places.len() >= self.demand.together() + alternatives
    }

    fn choose(&self, mut places: Vec<Place<'_>>) -> Option<Vec<Loan>> {
        let counts: Vec<(&Agent, usize)> =
            places.iter().map(|(agent, tasks)| (*agent, tasks.len())).collect();
        let mut chosen = assign(self.gate.view, self.demand, &counts)?;
        chosen.sort_unstable();
        let loan = |position: usize| {
            let (agent, tasks) = &mut places[position];
            Loan { agent: agent.id, allocation: tasks.remove(0), grounds: Vec::new() }
        };
        Some(chosen.into_iter().map(loan).collect())
    }

    /// Takes up to a whole gang from `pool`. The tasks of a gang use up `regular`.
    fn fill<'b>(
        &self,
        agent: &'b Agent,
        mut pool: Resources,
        regular: &mut usize,
    ) -> Option<Place<'b>> {
        let Self { gate, demand, .. } = *self;
        if gate.state.is_excluded(agent.id) {
            return None;
        }
        let (mut tasks, mut taken) = (Vec::new(), Amounts::default());
        while tasks.len() < demand.together() {
            let fit = |part: &Demand| {
                let (allocation, rest, _) = part.fit(gate.view, agent, &pool, self.seed).ok()?;
                (gate.allowance(part, agent, taken) > 0)
                    .then(|| (allocation, rest, part.needs.total()))
            };
            let with_revocable_cpus = || {
                let (mut allocation, mut rest, amounts) = fit(self.without_cpus.as_ref()?)?;
                let lent = pool
                    .iter()
                    .find(|resource| resource.revocable && resource.name == Name::Cpus)?;
                let cpus =
                    Resource { value: Value::Scalar(demand.needs.total().cpus), ..lent.clone() };
                allocation.tasks.first_mut()?.add(&cpus);
                rest.take(&cpus).then_some((allocation, rest, amounts))
            };
            let found = (*regular > 0).then(|| fit(demand)).flatten().or_else(with_revocable_cpus);
            let Some((allocation, rest, amounts)) = found else { break };
            *regular -= usize::from(demand.is_gang && !is_revocable(&allocation));
            (pool, taken) = (rest, taken.plus(1, amounts));
            tasks.push(allocation);
        }
        (!tasks.is_empty()).then_some((agent, tasks))
    }
}
