//! Evicts tasks for blocked work, and hands the freed resources to that work.
//!
//! An eviction claims its agent. The allocator offers a claimed agent to no framework until the claim is released.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use statemachine::allocator::{Allocate, OfferProposal, ProposeOffers, Recipient};
use statemachine::framework::Revive;
use statemachine::quota::Amounts;
use statemachine::task::{Kill, Update};
use statemachine::{Command, Status, TaskKey, TaskState};

use super::launch::Placement;
use super::{Scheduler, Step};
use crate::event::Event;
use crate::model::{EVICTIONS_MAX, Eviction, PREEMPTED, StopCause, Workload};
use crate::preemption::{lowest_priority, select};
use crate::services::withdrawal;

/// The maximum number of claims. It is below the number of retained evictions, which identify the victims.
const CLAIMS_MAX: usize = EVICTIONS_MAX / 2;
/// The maximum number of instances that one search makes room for.
const INSTANCES_PER_SEARCH_MAX: usize = 256;
/// The number of tasks that the searches of one round visit before the rest is deferred.
const TASK_VISITS_MAX: usize = 50_000;
/// Lengthens the pause when many workloads wait, so that fruitless searches take a small share of a CPU.
const VISITS_PER_PAUSE_MS: usize = 500;
/// A claim ends after this long, even if a victim ignores its kill.
const CLAIM_MS: u64 = 15 * 60_000;
/// The pause after a search that found no victims. It visits every task.
const SEARCH_PAUSE_MS: u64 = 1000;
/// The pause after a claim whose resources could not be used, so that evictions cannot loop.
const FAILURE_PAUSE_MS: u64 = 5 * 60_000;

impl Scheduler {
    /// Returns the terminal update of a preempted task with its true reason. The agent knows only of a kill.
    pub fn annotate(&self, cluster: &statemachine::State, command: &Command) -> Option<Command> {
        let Command::Update(update) = command else { return None };
        if self.state.victims.is_empty()
            || !matches!(update.status.state, TaskState::Killed | TaskState::Failed)
        {
            return None;
        }
        let framework = cluster.framework_by_wire_id(&update.framework)?.id;
        let key = TaskKey { framework, task: update.task.clone() };
        let (eviction, task) = (self.state.victims.get(&key)?, cluster.tasks.get(&key)?);
        // A framework can reuse the id of a task.
        let victim =
            eviction.victims.iter().find(|it| it.task == key && task.launched_at <= eviction.at)?;
        let message = Some(eviction.explain(victim).into());
        let status =
            Arc::new(Status { reason: Some(PREEMPTED), message, ..Status::clone(&update.status) });
        task.kill.is_some().then(|| Update { status, ..update.clone() }.into())
    }
}

impl Step<'_> {
    /// Evicts tasks for blocked workloads, in this order. Those beyond the budget wait for the next round.
    pub(super) fn preempt_all(&mut self, blocked: Vec<Workload>) {
        let Some(lowest) = blocked.first().and_then(|_| lowest_priority(&self.scheduler.state))
        else {
            return;
        };
        let mut visits = 0;
        for id in blocked {
            let (view, agenda) = (self.host.view(), &mut self.scheduler.agenda);
            let Some(waiting) = agenda.waiting.get(&id).filter(|it| it.preempts_at <= view.now)
            else {
                continue;
            };
            let has_quota =
                view.cluster.quotas.keys().any(|it| waiting.demand.needs.role.is_within(it));
            let is_lowest =
                waiting.demand.priority <= lowest && !crate::planted("HigherPriorityEvicted");
            if is_lowest && !has_quota || !self.scheduler.failures.may_evict(&id, view.now) {
                continue;
            }
            if visits >= TASK_VISITS_MAX {
                agenda.searches.insert(id);
                continue;
            }
            visits += view.cluster.tasks.len();
            self.preempt(&id);
        }
    }

    /// Evicts tasks for the instances of a blocked workload that have no claim yet.
    fn preempt(&mut self, id: &Workload) {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let visits = self.scheduler.agenda.waiting.len() * view.cluster.tasks.len();
        let Some(waiting) = self.scheduler.agenda.waiting.get_mut(id) else { return };
        let claimed: usize =
            state.claims.values().filter(|it| it.claimant == *id).map(|it| it.instances).sum();
        let room = CLAIMS_MAX.saturating_sub(state.claims.len()).min(INSTANCES_PER_SEARCH_MAX);
        let count = waiting.demand.count.saturating_sub(claimed).min(room);
        let evictions = select(state, view, id, &waiting.demand, count);
        if evictions.is_empty() && claimed == 0 && count > 0 {
            waiting.preempts_at =
                view.now.after_ms(SEARCH_PAUSE_MS.max((visits / VISITS_PER_PAUSE_MS) as u64));
        }
        for eviction in evictions.into_iter().map(Arc::new) {
            self.record(&Event::TasksPreempted { eviction: eviction.clone() });
            for victim in &eviction.victims {
                self.evict(&victim.task);
            }
        }
    }

    fn evict(&mut self, key: &TaskKey) {
        let state = &self.scheduler.state;
        match state.instance_of(&key.task).filter(|_| state.framework == Some(key.framework)) {
            Some((_, instance)) if instance.stopping.is_some() => {}
            Some((service, instance)) => {
                let event = withdrawal(service, instance, StopCause::Preempted, self.now());
                self.record(&event);
            }
            None => {
                let (framework, task) = (key.framework, key.task.clone());
                self.send(Kill { framework, task, agent: None, policy: Bytes::new() });
            }
        }
    }

    /// Launches on the claimed agents that have room now, and releases the claims that are no longer useful.
    pub(super) fn settle_claims(&mut self) {
        let claims: Vec<Arc<Eviction>> = self.scheduler.state.claims.values().cloned().collect();
        let mut served = BTreeSet::new();
        for claim in claims {
            let (view, agenda) = (self.host.view(), &self.scheduler.agenda);
            let is_alive = |it: &TaskKey| {
                view.cluster
                    .tasks
                    .get(it)
                    .is_some_and(|it| !it.state.is_terminal() && it.launched_at <= claim.at)
            };
            let is_wanted =
                agenda.waiting.get(&claim.claimant).is_some_and(|it| it.demand.count > 0);
            // After an election, agents are disconnected for a moment.
            let agent = view
                .cluster
                .agents
                .get(&claim.agent)
                .filter(|it| it.is_reachable() && !it.deactivated)
                .filter(|it| !self.scheduler.state.faults.contains_key(&it.id));
            let is_expired = view.now > view.timeout(claim.at, CLAIM_MS)
                || claim.at.since_ms(view.now) > CLAIM_MS;
            if let Some(agent) = agent.filter(|_| is_wanted && !is_expired) {
                if !agent.connection.is_connected()
                    || claim.victims.iter().any(|it| is_alive(&it.task))
                {
                    continue;
                }
                if self.host.is_full() {
                    self.scheduler.agenda.agents.insert(claim.agent);
                    continue;
                }
                if self.use_claim(&claim).is_none()
                    && let Some(waiting) = self.scheduler.agenda.waiting.get_mut(&claim.claimant)
                {
                    waiting.preempts_at = self.host.view().now.after_ms(FAILURE_PAUSE_MS);
                }
            }
            self.record(&Event::ClaimReleased { agent: claim.agent });
            served.insert(claim.claimant.clone());
        }
        let agenda = &mut self.scheduler.agenda;
        agenda.roles |= !served.is_empty();
        agenda.searches.extend(served);
    }

    /// Takes an offer of the claimed agent, which quotas still limit, and launches the claimant on it.
    fn use_claim(&mut self, claim: &Eviction) -> Option<()> {
        let (framework, agents) = (self.scheduler.state.framework?, vec![claim.agent]);
        let role = self.scheduler.agenda.waiting.get(&claim.claimant)?.demand.needs.role.clone();
        self.send(Revive { framework, roles: vec![role.clone()] });
        let recipients = vec![Recipient { framework, role: role.clone(), at_most: Amounts::new() }];
        let cycle = Allocate::of(agents.clone());
        self.send(ProposeOffers { cycle, proposals: vec![OfferProposal { agents, recipients }] });
        let (seed, view) = (self.host.random(), self.host.view());
        let agent = view.cluster.agents.get(&claim.agent)?;
        let waiting = self.scheduler.agenda.waiting.get_mut(&claim.claimant)?;
        let offers = agent.offers.iter().filter_map(|it| view.cluster.offers.get(it));
        let offer = offers
            .filter(|it| it.framework == framework && it.role == role)
            .find(|it| waiting.demand.fit(view, agent, &it.resources, seed).is_ok())?
            .clone();
        let (mut pool, mut placements) = (offer.resources.clone(), Vec::new());
        while placements.len() < claim.instances
            && let Ok((allocation, rest, pinned)) = waiting.demand.fit(view, agent, &pool, seed)
        {
            waiting.demand.place(view, claim.agent, pinned);
            let (workload, version) = (claim.claimant.clone(), waiting.version.clone());
            placements.push(Placement { workload, version, allocation, pinned });
            pool = rest;
        }
        self.accept(&offer, placements);
        Some(())
    }
}
