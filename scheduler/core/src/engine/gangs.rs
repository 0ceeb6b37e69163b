//! Collects the offers that a gang needs at one time, and gives its tasks their ranks.
//!
//! A gang never keeps an offer or a task while it waits for more, so two gangs cannot deadlock.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use statemachine::{AgentId, Role};

use super::matcher::Match;
use super::queue::ClassId;
use super::search::Gate;
use super::{Scheduler, Step};
use crate::jobs::head;
use crate::model::{Amounts, JobName, Workload};
use crate::placement::assign;
use crate::preemption::own_pool;

/// A gang whose tasks are being launched.
#[derive(Debug)]
pub(super) struct Formation {
    pub(super) run: u64,
    /// The agents, by rank.
    pub(super) peers: Vec<AgentId>,
    pub(super) launched: u32,
}

impl Step<'_> {
    /// Completes the offers of gangs. The allocator gives a role its turn with one offer; the gang then takes the other
    /// agents as soon as all are free.
    pub(super) fn gather_for_gangs(&mut self) {
        let offers = self.own_offers();
        let agenda = &mut self.scheduler.agenda;
        if !std::mem::take(&mut agenda.has_free_offers) && offers.is_empty() {
            return;
        }
        let firsts = offers.iter().filter_map(|it| agenda.waiting.first_ready(&it.role));
        agenda.gangs.extend(firsts.map(|it| it.class));
        agenda.gangs.retain(|it| {
            agenda.waiting.class(*it).is_some_and(|it| it.shape.is_gang && !it.is_blocked)
        });
        for class in agenda.gangs.clone() {
            if let Some((role, agents)) = self.free_agents(class) {
                self.scheduler.agenda.gangs.remove(&class);
                self.take_offers(&role, agents);
                // The next gang would count on the same offers.
                return;
            }
        }
    }

    /// Returns agents on which a gang fits without the offers of other frameworks and of earlier work.
    fn free_agents(&mut self, class: ClassId) -> Option<(Role, Vec<AgentId>)> {
        let (seed, view) = (self.host.random(), self.host.view());
        let Scheduler { state, agenda, contacts, .. } = &mut *self.scheduler;
        let (gate, queue) = (Gate { state, view, contacts }, &agenda.waiting);
        let demand = &queue.head(class)?.1.demand;
        let position = queue.first_ready(&demand.needs.role).filter(|it| it.class == class)?;
        let is_earlier = |role: &Role| queue.first_ready(role).is_some_and(|it| it < position);
        let mut places = Vec::new();
        agenda.vacancies.search(view.cluster, (demand.needs.total(), seed), |agent| {
            let mut offers = agent.offers.iter().filter_map(|it| view.cluster.offers.get(it));
            let is_taken =
                offers.any(|it| Some(it.framework) == gate.state.framework && is_earlier(&it.role));
            if !is_taken && !gate.state.is_excluded(agent.id) {
                let copies = demand.copies(view, agent, &own_pool(gate.state, view, agent));
                places.push((agent, copies.min(gate.allowance(demand, agent, Amounts::default()))));
            }
            ControlFlow::Continue(())
        });
        places.sort_by_key(|(agent, _)| (demand.penalty(agent), agent.offers.is_empty()));
        let mut agents: Vec<AgentId> =
            assign(view, demand, &places)?.into_iter().map(|it| places[it].0.id).collect();
        agents.sort_unstable();
        agents.dedup();
        Some((demand.needs.role.clone(), agents))
    }

    /// Ranks the placements of gangs in the order in which they are launched. Returns whether there is any.
    pub(super) fn form_gangs(&mut self, matches: &[Match]) -> bool {
        let now = self.now();
        let Scheduler { state, agenda, .. } = &mut *self.scheduler;
        let mut jobs: BTreeMap<&JobName, Vec<AgentId>> = BTreeMap::new();
        for it in matches {
            for placement in &it.placements {
                if let Workload::Job(name) = &placement.workload {
                    jobs.entry(name).or_default().push(it.offer.agent);
                }
            }
        }
        for (name, peers) in jobs {
            let Some(job) = state.jobs.get(name) else { continue };
            if let Some(run) = head(job, now).filter(|it| job.spec_of(it).policy.is_gang) {
                agenda
                    .formations
                    .insert(name.clone(), Formation { run: run.number, peers, launched: 0 });
            }
        }
        !agenda.formations.is_empty()
    }
}
