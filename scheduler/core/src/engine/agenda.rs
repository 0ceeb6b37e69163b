//! Tracks what changed since the last step, so that a step costs what changed and not what exists.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::network::Event as Network;
use statemachine::{AgentId, Event as ClusterEvent, TaskId, Time};

use super::unsurveyed::Survey;
use crate::event::Event;
use crate::model::{Owner, Path, State, Uuid, Version, Workload};
use crate::placement::Demand;

/// The interval at which all waiting instances search again, to notice changes that have no event.
const SEARCH_INTERVAL_MS: u64 = 10_000;

/// The pending work of the scheduler.
#[derive(Debug, Default)]
pub(super) struct Agenda {
    /// Whether the framework may have to subscribe.
    pub(super) subscription: bool,
    /// The tasks that may have an unprocessed update.
    pub(super) tasks: BTreeSet<TaskId>,
    pub(super) deployments: BTreeSet<Uuid>,
    pub(super) workloads: BTreeSet<Workload>,
    /// The agents that may have more resources available.
    pub(super) agents: BTreeSet<AgentId>,
    pub(super) waiting: BTreeMap<Workload, Waiting>,
    /// The keys of `waiting` that must search all agents.
    pub(super) searches: BTreeSet<Workload>,
    /// The services that depend on the set of agents.
    pub(super) per_agent: BTreeSet<Path>,
    /// Whether the roles that need offers may have changed.
    pub(super) roles: bool,
    pub(super) survey: Survey,
    timers: BTreeSet<(Time, Workload)>,
    timer_of: BTreeMap<Workload, Time>,
    searched_at: Time,
}

/// The waiting instances of one service, or tasks of one job.
#[derive(Debug)]
pub(super) struct Waiting {
    /// `None` for a job.
    pub(super) version: Option<Arc<Version>>,
    pub(super) demand: Demand,
    pub(super) since: Time,
    /// Whether the last search found no agent.
    pub(super) is_blocked: bool,
    /// Whether offers that were declined earlier may suit it.
    pub(super) needs_revive: bool,
    /// The earliest time at which it evicts tasks.
    pub(super) preempts_at: Time,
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
            tasks: state.owners.keys().cloned().collect(),
            deployments: state.deployments.keys().copied().collect(),
            workloads: services(state)
                .chain(state.jobs.keys().cloned().map(Workload::Job))
                .collect(),
            agents: state
                .releases
                .values()
                .map(|release| release.agent)
                .chain(state.claims.keys().copied())
                .chain(state.retained.values().map(|it| it.instance.agent))
                .collect(),
            survey: Survey::everything(state),
            ..Self::default()
        }
    }

    pub(super) fn is_due(&self, now: Time) -> bool {
        self.subscription
            || self.roles
            || self.survey.is_due()
            || !self.tasks.is_empty()
            || !self.deployments.is_empty()
            || !self.workloads.is_empty()
            || !self.agents.is_empty()
            || !self.searches.is_empty()
            || self.next_timer().is_some_and(|at| at <= now)
            || self.is_search_due(now)
    }

    pub(super) fn next_timer(&self) -> Option<Time> {
        self.timers.first().map(|(at, _)| *at)
    }

    fn is_search_due(&self, now: Time) -> bool {
        !self.waiting.is_empty() && now.0.abs_diff(self.searched_at.0) >= SEARCH_INTERVAL_MS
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
        let earlier = self.waiting.remove(workload);
        let Some((version, demand)) = launch else {
            self.searches.remove(workload);
            self.roles |= earlier.is_some();
            return;
        };
        let is_changed = earlier.as_ref().is_none_or(|it| it.demand != demand);
        if is_changed {
            self.searches.insert(workload.clone());
        }
        let waiting = Waiting {
            version,
            demand,
            since: earlier.as_ref().map_or(now, |it| it.since),
            is_blocked: earlier.as_ref().is_some_and(|it| it.is_blocked),
            preempts_at: earlier.as_ref().map_or(Time(0), |it| it.preempts_at),
            needs_revive: is_changed || earlier.is_some_and(|it| it.needs_revive),
        };
        self.waiting.insert(workload.clone(), waiting);
    }

    fn search_all(&mut self) {
        self.searches.extend(self.waiting.keys().cloned());
    }

    /// Notes a scheduler event that is about to be applied to `state`.
    pub(super) fn note_event(&mut self, state: &State, event: &Event) {
        self.workloads.extend(event.workload());
        let services_of =
            |id: &Uuid| state.deployments.get(id).into_iter().flat_map(|it| it.steps.iter());
        if let Event::ServiceDefined { service, spec, .. } = event
            && spec
                .as_ref()
                .or(state.services.get(service).map(|it| &it.current.spec))
                .is_some_and(|it| it.is_exclusive)
        {
            // The service may now have the first claim to an exclusive volume that another waits for.
            let waiting =
                self.waiting.iter().filter_map(|(id, it)| Some((id, it.version.as_ref()?)));
            self.workloads
                .extend(waiting.filter(|(_, it)| it.spec.is_exclusive).map(|(id, _)| id.clone()));
        }
        match event {
            Event::ServiceDefined { .. } | Event::JobDefined { .. } => self.subscription = true,
            // The scheduler may have dropped the role of an earlier definition.
            Event::RunCreated { input: Some(it), .. } if it.keeps_definition => {
                self.subscription = true
            }
            Event::RunEnded { job, .. } | Event::JobMarkedSuccessful { job, .. } => {
                self.workloads.extend(state.children_of(job).cloned().map(Workload::Job));
            }
            Event::PreemptibilitySet { .. } => {
                self.waiting.values_mut().for_each(|it| it.preempts_at = Time(0));
                self.search_all();
            }
            Event::SchedulerRegistered { .. } => self.survey.repeat(),
            Event::VolumesRetained { retained } => self.agents.extend([retained.instance.agent]),
            Event::RestoreDetected { .. } => {
                self.workloads.extend(services(state));
                self.workloads.extend(state.jobs.keys().cloned().map(Workload::Job));
            }
            Event::AgentHealthChanged { agent, .. } if !state.is_unused() => {
                self.agents.insert(*agent);
                self.workloads.extend(self.per_agent.iter().cloned().map(Workload::Service));
                self.search_all();
            }
            Event::Platform(platform_state::Event::Network(
                Network::SubnetAssigned { .. }
                | Network::SubnetReleased { .. }
                | Network::NetworkConfigured { .. },
            )) => self.workloads.extend(self.waiting.keys().cloned()),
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
                let stateful = self.waiting.iter().filter(|(_, it)| !it.demand.pinned.is_empty());
                self.workloads.extend(stateful.map(|(id, _)| id.clone()));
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
                self.workloads.extend(self.waiting.keys().cloned());
            }
            ClusterEvent::TaskUpdated(it) => {
                if Some(it.key.framework) == state.framework {
                    self.tasks.insert(it.key.task.clone());
                }
                if it.latest.is_terminal() {
                    let agent = cluster.tasks.get(&it.key).map(|task| task.agent);
                    self.agents.extend(agent);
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
