//! Tracks what changed since the last step, so that a step costs what changed and not what exists.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::network::Event as Network;
use statemachine::{AgentId, Event as ClusterEvent, FrameworkId, TaskId, Time};

use super::gangs::Formation;
use super::lending::Lending;
use super::mean_shares::MeanShares;
use super::overdue::OfferAges;
use super::queue::{Class, ClassId, Queue, Waiting};
use super::review::Review;
use super::unsurveyed::Survey;
use super::vacancies::Vacancies;
use crate::event::Event;
use crate::model::{JobName, Owner, Path, Spec, State, Uuid, Version, Workload};
use crate::placement::Demand;

/// The interval at which all waiting instances search again, to notice changes that have no event. Each class
/// adds a millisecond.
const SEARCH_INTERVAL_MS: u64 = 10_000;
/// The number of blocked classes, and of others, that search again when a hold ends.
const RELEASE_SEARCHES_MAX: usize = 16;

/// The pending work of the scheduler.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is independent pending work")]
pub(super) struct Agenda {
    /// Whether the framework may have to subscribe.
    pub(super) subscription: bool,
    /// The jobs that a new leader replaces with the records of projects, from last to first.
    pub(super) record_jobs: Vec<JobName>,
    /// The tasks that may have an unprocessed update.
    pub(super) tasks: BTreeSet<TaskId>,
    pub(super) projects: BTreeSet<Path>,
    pub(super) operations: Review,
    pub(super) deployments: BTreeSet<Uuid>,
    pub(super) workloads: BTreeSet<Workload>,
    /// The agents that may have more resources available.
    pub(super) agents: BTreeSet<AgentId>,
    /// The agents that may have replicas to delete.
    pub(super) sweeps: BTreeSet<AgentId>,
    /// The latest report of each agent whose deleted replicas have left data.
    pub(super) unclaimed: BTreeMap<AgentId, task_preparation::replica::Unclaimed>,
    /// The latest list of each agent's volumes.
    pub(super) records: BTreeMap<AgentId, Vec<task_preparation::volume::Reported>>,
    /// The agents that have announced the shutdown of their host, and await a response.
    pub(super) shutdowns: BTreeMap<AgentId, statemachine::Session>,
    pub(super) waiting: Queue,
    /// Whether `waiting` is still in the order in which a new leader has planned the workloads.
    pub(super) is_unordered: bool,
    pub(super) vacancies: Vacancies,
    /// Whether more blocked classes fit on the changed agents than have searched.
    pub(super) has_overlooked_classes: bool,
    /// The blocked classes for which no capacity can be held, until the next periodic search.
    pub(super) unholdable: BTreeSet<ClassId>,
    /// Whether holds are compared with other agents.
    pub(super) is_review_due: bool,
    /// The gangs that have received an offer, and take the rest once no other framework has it.
    pub(super) gangs: BTreeSet<ClassId>,
    /// The gangs that have taken their agents, and do not again until something has changed.
    pub(super) gathered: BTreeSet<ClassId>,
    /// Whether an offer has ended since `gangs` and the borrowers were checked.
    pub(super) has_free_offers: bool,
    pub(super) lending: Lending,
    pub(super) postponed: super::postponed::Postponed,
    pub(super) offer_ages: OfferAges,
    pub(super) mean_shares: MeanShares,
    /// The roles that could not exchange an offer, and use theirs in place until the next periodic search.
    pub(super) unrelocatable: BTreeSet<statemachine::Role>,
    /// The gangs whose offers are being accepted.
    pub(super) formations: BTreeMap<JobName, Formation>,
    /// At most the lowest priority of a preemptible task. It is computed on first use.
    pub(super) lowest_priority: Option<i32>,
    /// The services that depend on the set of agents.
    pub(super) per_agent: BTreeSet<Path>,
    /// Whether the roles that need offers may have changed.
    pub(super) roles: bool,
    pub(super) survey: Survey,
    timers: BTreeSet<(Time, Workload)>,
    timer_of: BTreeMap<Workload, Time>,
    searched_at: Time,
}

impl Agenda {
    pub(super) fn everything(state: &State) -> Self {
        if crate::planted("AgendaLostAtFailover") {
            return Self::default();
        }
        Self {
            subscription: state.framework.is_some()
                || !state.services.is_empty()
                || !state.jobs.is_empty(),
            record_jobs: crate::stored::record_jobs(state),
            tasks: state.owners.keys().cloned().collect(),
            projects: state.projects.keys().cloned().collect(),
            operations: Review::of(state),
            deployments: state.deployments.keys().copied().collect(),
            workloads: services(state)
                .chain(state.jobs.keys().cloned().map(Workload::Job))
                .collect(),
            agents: state
                .releases
                .values()
                .map(|release| release.agent)
                .chain(state.claims.keys().copied())
                .chain(state.retained.values().map(|it| it.agent))
                .collect(),
            survey: Survey::everything(state),
            is_unordered: true,
            ..Self::default()
        }
    }

    pub(super) fn is_due(&self, now: Time) -> bool {
        self.subscription
            || self.survey.is_due(now)
            || !self.record_jobs.is_empty()
            || !self.tasks.is_empty()
            || !self.projects.is_empty()
            || self.operations.is_due(now)
            || !self.deployments.is_empty()
            || !self.workloads.is_empty()
            || !self.sweeps.is_empty()
            || !self.unclaimed.is_empty()
            || !self.records.is_empty()
            || !self.shutdowns.is_empty()
            || self.is_placement_due() && !self.postponed.is_paused(now)
            || self.next_timer().is_some_and(|at| at <= now)
            || self.is_search_due(now)
    }

    fn is_placement_due(&self) -> bool {
        self.roles
            || !self.agents.is_empty()
            || self.waiting.has_searches()
            || self.has_free_offers
            || self.postponed.poll_at.is_some()
    }

    pub(super) fn next_timer(&self) -> Option<Time> {
        let first = self.timers.first().map(|(at, _)| *at);
        [first, self.postponed.poll_at, self.operations.next_timer()].into_iter().flatten().min()
    }

    fn is_search_due(&self, now: Time) -> bool {
        let interval_ms = SEARCH_INTERVAL_MS + self.waiting.class_count() as u64;
        !self.waiting.is_empty() && now.0.abs_diff(self.searched_at.0) >= interval_ms
    }

    pub(super) fn fire_timers(&mut self, now: Time) {
        while let Some((_, workload)) = self.timers.first().filter(|(at, _)| *at <= now).cloned() {
            self.set_timer(&workload, None);
            self.workloads.insert(workload);
        }
        if self.is_search_due(now) {
            self.searched_at = now;
            self.search_all();
        }
    }

    pub(super) fn set_timer(&mut self, workload: &Workload, at: Option<Time>) {
        if let Some(earlier) = self.timer_of.remove(workload) {
            self.timers.remove(&(earlier, workload.clone()));
        }
        if let Some(at) = at {
            self.timer_of.insert(workload.clone(), at);
            self.timers.insert((at, workload.clone()));
        }
    }

    /// Replaces the waiting instances of a workload. An unchanged demand keeps the result of its search.
    pub(super) fn set_waiting(
        &mut self,
        workload: &Workload,
        launch: Option<(Option<Arc<Version>>, Demand)>,
        now: Time,
    ) {
        let Some((version, demand)) = launch else {
            self.roles |= self.waiting.remove(workload);
            return;
        };
        if self.waiting.is_empty() {
            self.searched_at = now;
            self.unholdable.clear();
            self.vacancies.clear();
        }
        self.waiting.set(workload, version, demand);
    }

    pub(super) fn search_all(&mut self) {
        self.waiting.search_all();
        self.vacancies.clear();
        self.unholdable.clear();
        self.unrelocatable.clear();
        self.gathered.clear();
        self.is_review_due = true;
    }

    fn plan_waiting_services(&mut self, filter: impl Fn(&Waiting) -> bool) {
        let services = self.waiting.services().filter(|(_, it)| filter(it));
        self.workloads.extend(services.map(|(id, _)| id.clone()));
    }

    fn note_priority(&mut self, state: &State, spec: &Spec) {
        if state.preemptible_priority(&spec.needs.role).is_some() {
            self.lowest_priority = self.lowest_priority.min(Some(spec.priority));
        }
    }

    /// Lets the work that a hold kept back search again.
    fn note_release(&mut self, state: &State, workload: &Workload) {
        let Some(hold) = state.holds.get(workload) else { return };
        self.agents.extend(hold.agents.keys());
        if hold.agents.is_empty() {
            self.unholdable.clear();
        }
        let blocked = self.waiting.blocked().take(RELEASE_SEARCHES_MAX);
        let first: Vec<_> =
            blocked.chain(self.waiting.ready(None).take(RELEASE_SEARCHES_MAX)).collect();
        for position in first {
            self.waiting.refresh(position.class);
        }
    }

    /// Notes a launch, which can delay the start that a hold promises, or take the capacity that a search has found.
    fn note_launch(&mut self, state: &State, framework: FrameworkId, agent: AgentId) {
        self.mean_shares.note_launch(framework, agent);
        if Some(framework) != state.framework {
            self.waiting.search_ready();
        }
        if state.holds.values().any(|it| it.agents.contains_key(&agent)) {
            self.agents.insert(agent);
        }
    }

    /// Notes what a scheduler event changes for the waiting work.
    fn note_queue_event(&mut self, state: &State, event: &Event) {
        match event {
            Event::ServiceDefined { spec: Some(spec), .. } => self.note_priority(state, spec),
            Event::JobDefined { spec, .. } => self.note_priority(state, &spec.task),
            Event::CapacityHeld { workload, hold } => {
                let earlier = state.holds.get(workload);
                let bound = earlier.and_then(|it| it.bound.as_deref()).zip(hold.bound.as_deref());
                let frees_a_role = bound.is_some_and(|(before, after)| !before.is_subset(after));
                let agents = earlier.into_iter().flat_map(|it| it.agents.keys());
                self.agents
                    .extend(agents.filter(|it| frees_a_role || !hold.agents.contains_key(it)));
            }
            Event::CapacityReleased { workload } => self.note_release(state, workload),
            Event::PreemptibilitySet { .. } => {
                self.lowest_priority = None;
                self.waiting.resume_preemption();
                self.search_all();
            }
            Event::Platform(platform_state::Event::Network(
                Network::SubnetAssigned { .. }
                | Network::SubnetReleased { .. }
                | Network::NetworkConfigured { .. },
            )) => {
                let classes = self.waiting.classes().filter(|it| it.shape.network.is_some());
                self.workloads.extend(classes.flat_map(Class::members).cloned());
            }
            _ => {}
        }
    }

    fn note_replica_event(&mut self, state: &State, event: &Event) {
        match event {
            Event::ReplicaReleased { agent, .. } => self.sweeps.extend([*agent]),
            Event::ServiceTerminated { service } | Event::InstanceDetached { service, .. } => {
                let replicas = state.services.get(service).into_iter().flat_map(|it| it.replicas());
                self.sweeps.extend(replicas.map(|(instance, _)| instance.agent));
            }
            Event::InstanceRemoved { service, instance } => {
                let instance =
                    state.services.get(service).and_then(|it| it.instances.get(instance));
                let stateful =
                    instance.filter(|it| it.replica.is_some() && it.reservation.is_some());
                self.sweeps.extend(stateful.map(|it| it.agent));
            }
            Event::VolumesRetained { retained } => {
                self.workloads.extend(
                    retained.replica.clone().map(|(service, _)| Workload::Service(service)),
                );
            }
            _ => {}
        }
    }

    /// Notes a scheduler event that is about to be applied to `state`.
    pub(super) fn note_event(&mut self, state: &State, event: &Event) {
        self.workloads.extend(event.workload());
        self.operations.note(event);
        self.note_queue_event(state, event);
        self.note_replica_event(state, event);
        let services_of =
            |id: &Uuid| state.deployments.get(id).into_iter().flat_map(|it| it.steps.iter());
        if let Event::ServiceDefined { service, spec, .. } = event
            && spec
                .as_ref()
                .or(state.services.get(service).map(|it| &it.current.spec))
                .is_some_and(|it| it.is_exclusive)
        {
            // The service may now have the first claim to an exclusive volume that another waits for.
            self.plan_waiting_services(|it| {
                it.version.as_ref().is_some_and(|it| it.spec.is_exclusive)
            });
        }
        match event {
            Event::ServiceDefined { .. } | Event::JobDefined { .. } => self.subscription = true,
            // The scheduler may have dropped the role of an earlier definition.
            Event::RunCreated { input: Some(it), .. } if it.keeps_definition => {
                self.subscription = true;
                self.lowest_priority = None;
            }
            Event::RunEnded { job, .. } | Event::JobMarkedSuccessful { job, .. } => {
                self.workloads.extend(state.children_of(job).cloned().map(Workload::Job));
            }
            Event::SchedulerRegistered { .. } => self.survey.repeat(),
            Event::VolumesRetained { retained } => self.agents.extend([retained.agent]),
            Event::RestoreDetected { .. }
            | Event::RestoreConfirmationRequired {}
            | Event::HostsAbandoned { .. }
            | Event::RestoreConfirmed {} => {
                self.workloads.extend(services(state));
                self.workloads.extend(state.jobs.keys().cloned().map(Workload::Job));
            }
            Event::AgentHealthChanged { agent, .. } if !state.is_unused() => {
                self.agents.insert(*agent);
                self.workloads.extend(self.per_agent.iter().cloned().map(Workload::Service));
                self.search_all();
            }
            Event::ClaimReleased { agent } => self.agents.extend([*agent]),
            Event::DeploymentStarted { deployment, .. }
            | Event::RolloutFinished { deployment, .. } => {
                self.deployments.insert(*deployment);
            }
            Event::DeploymentAdvanced { deployment } => {
                self.deployments.insert(*deployment);
                let started = state.deployments.get(deployment).map_or(0, |it| it.started_steps);
                let actions = services_of(deployment).nth(started).into_iter().flatten();
                self.workloads.extend(actions.map(|it| Workload::Service(it.service.clone())));
            }
            Event::DeploymentEnded { deployment, .. } => {
                self.workloads.extend(
                    services_of(deployment)
                        .flatten()
                        .map(|it| Workload::Service(it.service.clone())),
                );
            }
            Event::ServiceTerminated { service } => {
                let rollout = state.services.get(service).and_then(|it| it.rollout);
                self.deployments.extend(rollout.map(|it| it.deployment));
            }
            Event::InstanceRemoved { service, instance } => {
                let instance =
                    state.services.get(service).and_then(|it| it.instances.get(instance));
                self.agents.extend(instance.map(|it| it.agent));
            }
            _ => {}
        }
    }

    /// Notes a change of an agent, which concerns the workloads that run or could run there.
    pub(super) fn note_agent(
        &mut self,
        state: &State,
        cluster: &statemachine::State,
        agent: AgentId,
    ) {
        self.agents.insert(agent);
        self.unholdable.clear();
        self.sweeps.insert(agent);
        self.workloads.extend(self.per_agent.iter().cloned().map(Workload::Service));
        let tasks = cluster.agents.get(&agent).into_iter().flat_map(|it| &it.tasks);
        for task in tasks.filter(|it| Some(it.framework) == state.framework) {
            self.workloads.extend(state.owners.get(&task.task).map(Owner::workload));
        }
    }

    /// Notes a cluster event that was applied to `cluster`.
    pub(super) fn note_cluster_event(
        &mut self,
        state: &State,
        cluster: &statemachine::State,
        event: &ClusterEvent,
    ) {
        let mut agent_changed = |agent: AgentId| self.note_agent(state, cluster, agent);
        match event {
            ClusterEvent::AgentRegistered(it) => {
                agent_changed(it.id);
                self.plan_waiting_services(|it| !it.demand.pinned.is_empty());
            }
            ClusterEvent::AgentReregistered(it) => agent_changed(it.id),
            ClusterEvent::AgentAdopted(it) => agent_changed(it.id),
            ClusterEvent::AgentDisconnected(it) => agent_changed(it.id),
            ClusterEvent::AgentUnreachable(it) => agent_changed(it.id),
            ClusterEvent::AgentUnregistered(it) => agent_changed(it.id),
            ClusterEvent::AgentForgotten(it) => agent_changed(it.id),
            ClusterEvent::AgentDeactivated(it) => agent_changed(it.id),
            ClusterEvent::AgentReactivated(it) => agent_changed(it.id),
            ClusterEvent::AgentDraining(it) => agent_changed(it.id),
            ClusterEvent::AgentGone(it) => {
                agent_changed(it.id);
                self.plan_waiting_services(|_| true);
            }
            ClusterEvent::TaskUpdated(it) => {
                if Some(it.key.framework) == state.framework {
                    self.tasks.insert(it.key.task.clone());
                }
                if it.latest.is_terminal() {
                    let agent = cluster.tasks.get(&it.key).map(|task| task.agent);
                    self.agents.extend(agent);
                    if agent.is_none() {
                        self.vacancies.clear();
                    }
                    // Per-agent instances leave a draining agent last.
                    if agent
                        .and_then(|it| cluster.agents.get(&it))
                        .is_none_or(|it| it.is_draining())
                    {
                        self.workloads
                            .extend(self.per_agent.iter().cloned().map(Workload::Service));
                    }
                }
            }
            ClusterEvent::TaskLaunched(it) => self.note_launch(state, it.key.framework, it.agent),
            ClusterEvent::GroupLaunched(it) => self.note_launch(state, it.framework, it.agent),
            ClusterEvent::OffersAccepted(_)
            | ClusterEvent::OffersDeclined(_)
            | ClusterEvent::OffersRescinded(_) => {
                self.has_free_offers |= !self.gangs.is_empty() || self.lending.has_demand;
            }
            ClusterEvent::AgentOversubscribed(it) => self.agents.extend([it.id]),
            ClusterEvent::ExecutorEnded(it) => self.agents.extend([it.key.agent]),
            ClusterEvent::FrameworkStopped(it) => self.agents.extend([it.agent]),
            ClusterEvent::ResourcesConverted(it) => self.agents.extend([it.agent]),
            ClusterEvent::MaintenanceScheduled(_)
            | ClusterEvent::FeatureLevelRaised(_)
            | ClusterEvent::MachinesDowned(_)
            | ClusterEvent::MachinesUpped(_) => {
                self.workloads.extend(services(state));
                self.search_all();
            }
            ClusterEvent::FrameworkRemoved(it) if Some(it.id) == state.framework => {
                *self = Self::everything(state);
            }
            ClusterEvent::FrameworkRemoved(_) => {
                self.workloads.extend(self.per_agent.iter().cloned().map(Workload::Service));
                self.search_all();
            }
            ClusterEvent::QuotasUpdated(_) => self.search_all(),
            _ => {}
        }
    }
}

fn services(state: &State) -> impl Iterator<Item = Workload> {
    state.services.keys().cloned().map(Workload::Service)
}
