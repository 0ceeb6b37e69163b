//! Collects the offers that a gang needs at one time, and gives its tasks their ranks.
//!
//! A gang never keeps an offer or a task while it waits for more, so two gangs cannot deadlock.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use statemachine::quota::{Amounts as Caps, Headroom};
use statemachine::resources::Name;
use statemachine::{AgentId, Role};

use super::matcher::{Match, counted};
use super::queue::ClassId;
use super::search::Gate;
use super::{Scheduler, Step};
use crate::jobs::head;
use crate::model::{Amounts, JobName, Workload};
use crate::placement::{Demand, Scorer, assign, own_pool, usable};
use crate::queue::Shares;

/// A gang whose tasks are being launched.
#[derive(Debug)]
pub(super) struct Formation {
    pub(super) run: u64,
    /// The agents, by rank.
    pub(super) peers: Vec<AgentId>,
    /// The host port of rank 0.
    pub(super) port: Option<u16>,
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
        if crate::planted("GangTakesUnusableOffers") {
            agenda.gathered.clear();
        }
        for class in &agenda.gangs - &agenda.gathered {
            if let Some((demand, agents)) = self.free_agents(class)
                && let Some(caps) = self.caps(&demand, &agents)
            {
                self.scheduler.agenda.gangs.remove(&class);
                self.scheduler.agenda.gathered.insert(class);
                self.take_amounts(&demand.needs.role, caps);
                // The next gang would count on the same offers.
                return;
            }
        }
    }

    /// Returns how much of each agent a gang takes, so that the first ones do not exhaust its quota. Returns `None` if
    /// the allocator would withhold a part: the gang would take the agents out of turn, and decline them, again and again.
    fn caps(
        &self,
        demand: &Demand,
        agents: &BTreeMap<AgentId, i64>,
    ) -> Option<BTreeMap<AgentId, Caps>> {
        let (state, view, role) = (&self.scheduler.state, self.host.view(), &demand.needs.role);
        if crate::planted("GangTakesUnusableOffers") {
            return Some(agents.keys().map(|id| (*id, Caps::new())).collect());
        }
        let (mut all, mut charge) = (BTreeMap::new(), Amounts::default());
        for (id, tasks) in agents {
            let pool = own_pool(state, view, view.cluster.agents.get(id)?);
            let needed = Amounts::default().plus(*tasks, demand.needs.total());
            let reserved = usable(
                role,
                pool.iter().filter(|it| it.role().is_some() && demand.needs.accepts_reserved),
            );
            charge = charge.plus(1, needed.merge(reserved, |own, other| (own - other).max(0)));
            let minimums = &view.settings.offer_minimums;
            let is_offerable = minimums.is_empty()
                || minimums
                    .iter()
                    .any(|it| it.iter().all(|(name, amount)| needed.get(name) >= *amount));
            // A cap would also cut off reservations and volumes.
            let names =
                [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus, crate::model::BANDWIDTH.clone()]
                    .into_iter()
                    .filter(|name| {
                        is_offerable
                            && reserved.get(name).0 == 0
                            && (needed.bandwidth.0 > 0 || !matches!(name, Name::Other(_)))
                            && (*name != Name::Disk || demand.site.is_none())
                    });
            all.insert(*id, names.map(|name| (name.clone(), needed.get(&name))).collect::<Caps>());
        }
        for offer in self.own_offers().iter().filter(|it| it.role == *role) {
            charge = charge.plus(-1, counted(&offer.resources));
        }
        let headroom = Headroom::with_borrowers(view.cluster, &state.loans());
        let is_allowed = charge.named().all(|(name, amount)| {
            headroom.allowance(headroom.account(role), &name).is_none_or(|(left, _)| left >= amount)
        });
        is_allowed.then_some(all)
    }

    /// Counts a gang's tasks on agents where it fits without the offers of other frameworks and of roles that go first.
    fn free_agents(&mut self, class: ClassId) -> Option<(Demand, BTreeMap<AgentId, i64>)> {
        let (seed, view) = (self.host.random(), self.host.view());
        let Scheduler { state, agenda, contacts, .. } = &mut *self.scheduler;
        let (gate, queue) = (Gate { state, view, contacts }, &agenda.waiting);
        let demand = &queue.head(class)?.1.demand;
        let position = queue.first_ready(&demand.needs.role).filter(|it| it.class == class)?;
        let (own, shares) = (&demand.needs.role, Shares::new(gate.state, view));
        let is_earlier = |role: &Role| {
            let first = queue.first_ready(role).filter(|_| role != own);
            first.is_some_and(|it| {
                shares.compare(role, Amounts::default(), own).then(it.cmp_turns(position)).is_lt()
            })
        };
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
        let scorer = Scorer::new(gate.state);
        places.sort_by_cached_key(|(agent, _)| {
            (scorer.score((gate.state, view), demand, agent), agent.offers.is_empty())
        });
        let mut agents: BTreeMap<AgentId, i64> = BTreeMap::new();
        for place in assign(view, demand, &places)? {
            *agents.entry(places[place].0.id).or_default() += 1;
        }
        Some((demand.clone(), agents))
    }

    /// Ranks the placements of gangs in the order in which they are launched. Returns whether there is any.
    pub(super) fn form_gangs(&mut self, matches: &[Match]) -> bool {
        let now = self.now();
        let Scheduler { state, agenda, .. } = &mut *self.scheduler;
        let mut jobs: BTreeMap<&JobName, (Option<u16>, Vec<AgentId>)> = BTreeMap::new();
        for it in matches {
            for placement in &it.placements {
                if let Workload::Job(name) = &placement.workload {
                    let port = placement.allocation.ports.first().copied();
                    jobs.entry(name).or_insert((port, Vec::new())).1.push(it.offer.agent);
                }
            }
        }
        for (name, (port, peers)) in jobs {
            let Some(job) = state.jobs.get(name) else { continue };
            if let Some(run) = head(job, now).filter(|it| job.spec_of(it).policy.is_gang) {
                agenda
                    .formations
                    .insert(name.clone(), Formation { run: run.number, peers, port, launched: 0 });
            }
        }
        !agenda.formations.is_empty()
    }
}
