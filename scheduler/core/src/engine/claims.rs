//! Evicts tasks for blocked work, and hands the freed resources to that work.
//!
//! An eviction claims its agent. The allocator offers a claimed agent to no framework until the claim is released.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use statemachine::offer::PreemptOffers;
use statemachine::task::{Kill, Update};
use statemachine::{AgentId, Command, OfferId, Status, TaskKey, TaskState};

use super::matcher::Matcher;
use super::queue::{ClassId, Waiting};
use super::search::Gate;
use super::{Scheduler, Step};
use crate::event::Event;
use crate::model::{EVICTIONS_MAX, Eviction, Owner, PREEMPTED, StopCause, Workload};
use crate::placement::binding_holds;
use crate::preemption::{lowest_priority, preemptible_offers, rescissions, select};
use crate::services::withdrawal;

/// The number of entries of one class that evict tasks at a time.
const CLAIMANTS_MAX: usize = 64;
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
        let owner = self.state.owners.get(&key.task).map(crate::model::Owner::workload);
        let message = if eviction.framework.is_some()
            || owner.is_some_and(|it| self.state.conceals(&it, &eviction.claimant))
        {
            eviction.explain_anonymously(victim)
        } else {
            eviction.explain(victim)
        };
        let message = Some(message.into());
        let status =
            Arc::new(Status { reason: Some(PREEMPTED), message, ..Status::clone(&update.status) });
        task.kill.is_some().then(|| Update { status, ..update.clone() }.into())
    }
}

impl Step<'_> {
    /// Rescinds the offers of preemptible roles that keep a class from agents on which it fits, and takes them over.
    pub(super) fn reclaim_offers(&mut self, class: ClassId, agents: &[AgentId]) {
        let (state, queue) = (&self.scheduler.state, &self.scheduler.agenda.waiting);
        let Some((_, waiting)) = queue.head(class).filter(|_| !state.preemptible.is_empty()) else {
            return;
        };
        let count = queue.class(class).map_or(0, |it| it.instances);
        let agents: BTreeSet<AgentId> = agents.iter().copied().collect();
        let agents: Vec<AgentId> =
            agents.into_iter().filter(|it| !state.is_excluded(*it)).collect();
        let rescinded = rescissions((state, self.host.view()), &waiting.demand, &agents, count);
        if !rescinded.is_empty() {
            let role = waiting.demand.needs.role.clone();
            let (agents, offers) = rescinded.into_iter().unzip();
            self.rescind(offers);
            self.take_offers(&role, agents);
        }
    }

    pub(super) fn rescind(&mut self, offers: Vec<OfferId>) {
        if !offers.is_empty() {
            self.send(PreemptOffers { offers });
        }
    }

    /// Evicts tasks for blocked classes, in this order. Those beyond the budget wait for the next round.
    pub(super) fn preempt_all(&mut self, blocked: &[ClassId]) {
        let Scheduler { state, agenda, .. } = &mut *self.scheduler;
        if blocked.is_empty() || !state.allows_evictions() {
            return;
        }
        let lowest =
            *agenda.lowest_priority.get_or_insert_with(|| lowest_priority(state).unwrap_or(0));
        let (mut visits, has_borrowers) = (0, !state.borrowers.is_empty());
        for id in blocked {
            let (view, queue) = (self.host.view(), &mut self.scheduler.agenda.waiting);
            let Some(class) = queue
                .class(*id)
                .filter(|it| it.preempts_at <= view.now && !it.shape.is_preemptible)
            else {
                continue;
            };
            let has_quota =
                view.cluster.quotas.keys().any(|it| class.shape.needs.role.is_within(it));
            if class.shape.priority <= lowest
                && !class.shape.is_replacement
                && !has_borrowers
                && !has_quota
                && !crate::planted("HigherPriorityEvicted")
            {
                continue;
            }
            if visits >= TASK_VISITS_MAX {
                queue.search(*id);
                continue;
            }
            let members: Vec<Workload> = class.members().take(CLAIMANTS_MAX).cloned().collect();
            let (tasks, now) = (view.cluster.tasks.len(), view.now);
            let pause_ms = (queue.class_count() * tasks / VISITS_PER_PAUSE_MS) as u64;
            visits += tasks;
            if !members.iter().all(|it| self.preempt(it)) {
                let until = now.after_ms(SEARCH_PAUSE_MS.max(pause_ms));
                self.scheduler.agenda.waiting.change(*id, |it| it.preempts_at = until);
            }
        }
    }

    /// Evicts tasks for the instances of a blocked workload that have no claim yet. Returns false if it finds no
    /// victim, so that others of its class would find none either.
    fn preempt(&mut self, id: &Workload) -> bool {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let waiting = self.scheduler.agenda.waiting.get(id);
        let Some(Waiting { demand, .. }) = waiting.filter(|it| {
            it.preempts_at <= view.now && self.scheduler.failures.may_evict(id, view.now)
        }) else {
            return true;
        };
        let claimed: usize =
            state.claims.values().filter(|it| it.claimant == *id).map(|it| it.instances).sum();
        let room = CLAIMS_MAX.saturating_sub(state.claims.len()).min(INSTANCES_PER_SEARCH_MAX);
        let count = demand.count.saturating_sub(claimed).min(room);
        if count < demand.together() {
            return true;
        }
        // Evictions cannot free the part of a quota that is held.
        let is_bound = binding_holds(state, view.now, demand)
            .any(|(_, it)| it.shares_quota(&demand.needs.role));
        if is_bound && self.is_limited(demand) {
            return false;
        }
        let evictions = select(state, view, id, demand, count);
        let has_found = !evictions.is_empty();
        for eviction in evictions {
            let eviction = self.with_indexes(eviction);
            let (state, view) = (&self.scheduler.state, self.host.view());
            let agent = view.cluster.agents.get(&eviction.agent).into_iter();
            let offers = agent.flat_map(|it| preemptible_offers(state, view, it));
            let offers = offers.map(|it| it.id).collect();
            self.rescind(offers);
            self.record(&Event::TasksPreempted { eviction: eviction.clone() });
            // The eviction counts on the resources in the scheduler's own offers, so other work must not use them.
            self.return_offers(|it| it.agent == eviction.agent);
            for victim in &eviction.victims {
                self.evict(&victim.task);
            }
        }
        has_found
    }

    pub(super) fn evict(&mut self, key: &TaskKey) {
        let state = &self.scheduler.state;
        let is_own = state.framework == Some(key.framework);
        match state.instance_of(&key.task).filter(|_| is_own) {
            Some((_, instance)) if instance.stopping.is_some() => {}
            Some((service, instance)) => {
                let event = withdrawal(service, instance, StopCause::Preempted, self.now());
                self.record(&event);
            }
            None => {
                // The plan of a gang stops its other tasks.
                let job = state.owners.get(&key.task).filter(|_| is_own).map(Owner::workload);
                self.scheduler.agenda.workloads.extend(job);
                let (framework, task) = (key.framework, key.task.clone());
                self.send(Kill { framework, task, agent: None, policy: Bytes::new() });
            }
        }
    }

    /// Launches on the claimed agents that have room now, and releases the claims that are no longer useful. The
    /// claims of a gang are settled together.
    pub(super) fn settle_claims(&mut self) {
        let mut groups: BTreeMap<(Workload, Option<AgentId>), Vec<Arc<Eviction>>> = BTreeMap::new();
        for claim in self.scheduler.state.claims.values() {
            let waiting = self.scheduler.agenda.waiting.get(&claim.claimant);
            let agent = waiting.is_none_or(|it| !it.demand.is_gang).then_some(claim.agent);
            groups.entry((claim.claimant.clone(), agent)).or_default().push(claim.clone());
        }
        for ((claimant, _), claims) in groups {
            let progress = claims.iter().map(|it| self.progress(it)).min();
            let agents: Vec<AgentId> = claims.iter().map(|it| it.agent).collect();
            match progress {
                Some(Progress::Pending) => continue,
                Some(Progress::Complete) if !self.may_launch() => {
                    self.scheduler.agenda.agents.extend(agents);
                    continue;
                }
                Some(Progress::Complete) => {
                    let instances = claims.iter().map(|it| it.instances).sum();
                    if !self.use_claims(&claimant, &agents, instances) {
                        let until = self.now().after_ms(FAILURE_PAUSE_MS);
                        self.scheduler.agenda.waiting.pause_preemption(&claimant, until);
                    } else if self.awaits_hooks() {
                        continue;
                    }
                }
                Some(Progress::Void) | None => {}
            }
            for agent in agents {
                self.record(&Event::ClaimReleased { agent });
            }
            self.scheduler.agenda.roles = true;
            self.scheduler.agenda.waiting.search_for(&claimant);
        }
    }

    fn progress(&self, claim: &Eviction) -> Progress {
        let (view, Scheduler { state, agenda, .. }) = (self.host.view(), &*self.scheduler);
        let is_alive = |it: &TaskKey| {
            let task = view.cluster.tasks.get(it);
            task.is_some_and(|it| !it.state.is_terminal() && it.launched_at <= claim.at)
        };
        let is_wanted = agenda
            .waiting
            .get(&claim.claimant)
            .is_some_and(|it| it.demand.count > 0 && !it.demand.is_preemptible);
        let is_expired =
            view.now > view.timeout(claim.at, CLAIM_MS) || claim.at.since_ms(view.now) > CLAIM_MS;
        let agent = view.cluster.agents.get(&claim.agent);
        let agent = agent.filter(|it| it.is_active() && !state.faults.contains_key(&it.id));
        match agent.filter(|_| is_wanted && !is_expired) {
            None => Progress::Void,
            // After an election, agents are disconnected for a moment.
            Some(agent) if !agent.connection.is_connected() => Progress::Pending,
            Some(_) if claim.victims.iter().any(|it| is_alive(&it.task)) => Progress::Pending,
            Some(_) => Progress::Complete,
        }
    }

    /// Takes offers of claimed agents, which quotas still limit, and launches the claimant on them. Returns whether it
    /// fits.
    fn use_claims(&mut self, claimant: &Workload, agents: &[AgentId], instances: usize) -> bool {
        let Some(waiting) = self.scheduler.agenda.waiting.get(claimant) else { return false };
        let (role, launches) = (waiting.demand.needs.role.clone(), waiting.demand.together());
        self.take_offers(&role, agents.to_vec());
        let offers = self.own_offers().into_iter().filter(|it| agents.contains(&it.agent));
        let (seed, view) = (self.placement_seed(), self.host.view());
        let Scheduler { state, agenda, contacts, .. } = &mut *self.scheduler;
        let mut matcher = Matcher::new(Gate { state, view, contacts }, offers, seed);
        let attempts = 0..instances.div_ceil(launches.max(1));
        let placed = attempts.take_while(|_| matcher.place(&mut agenda.waiting, claimant)).count();
        let found = matcher.finish().matches;
        self.launch_matches(found);
        placed > 0
    }
}

/// How far a claim is. The claims of a gang are as far as the least advanced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    /// Its claimant or its agent can no longer use it.
    Void,
    Pending,
    /// Its victims have terminated.
    Complete,
}
