//! Tracks what changed since the last step, so that a step costs what changed and not what exists.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use statemachine::{AgentId, Event as ClusterEvent, TaskId, Time};

use crate::event::Event;
use crate::model::{Owner, Path, State, Uuid, Version};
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
    pub(super) services: BTreeSet<Path>,
    /// The agents that may have more resources available.
    pub(super) agents: BTreeSet<AgentId>,
    pub(super) waiting: BTreeMap<Path, Waiting>,
    /// The keys of `waiting` that must search all agents.
    pub(super) searches: BTreeSet<Path>,
    /// The services that depend on the set of agents.
    pub(super) per_agent: BTreeSet<Path>,
    /// Whether the roles that need offers may have changed.
    pub(super) roles: bool,
    timers: BTreeSet<(Time, Path)>,
    timer_of: BTreeMap<Path, Time>,
    searched_at: Time,
}

/// The waiting instances of one service.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) version: Arc<Version>,
    pub(super) demand: Demand,
    pub(super) since: Time,
    /// Whether the last search found no agent.
    pub(super) is_blocked: bool,
    /// Whether offers that were declined earlier may suit it.
    pub(super) needs_revive: bool,
}

impl Agenda {
    pub(super) fn everything(state: &State) -> Self {
        Self {
            subscription: state.framework.is_some() || !state.services.is_empty(),
            tasks: state.owners.keys().cloned().collect(),
            deployments: state.deployments.keys().copied().collect(),
            services: state.services.keys().cloned().collect(),
            agents: state.releases.values().map(|release| release.agent).collect(),
            ..Self::default()
        }
    }

    pub(super) fn is_due(&self, now: Time) -> bool {
        self.subscription
            || self.roles
            || !self.tasks.is_empty()
            || !self.deployments.is_empty()
            || !self.services.is_empty()
            || !self.agents.is_empty()
            || !self.searches.is_empty()
            || self.timers.first().is_some_and(|(at, _)| *at <= now)
            || self.is_search_due(now)
    }

    fn is_search_due(&self, now: Time) -> bool {
        !self.waiting.is_empty() && now.0.abs_diff(self.searched_at.0) >= SEARCH_INTERVAL_MS
    }

    pub(super) fn fire_timers(&mut self, now: Time) {
        while let Some((_, service)) = self.timers.first().filter(|(at, _)| *at <= now).cloned() {
            self.set_timer(&service, None);
            self.services.insert(service);
        }
        if self.is_search_due(now) {
            self.searched_at = now;
            self.search_all();
        }
    }

    pub(super) fn set_timer(&mut self, service: &Path, at: Option<Time>) {
        if let Some(earlier) = self.timer_of.remove(service) {
            self.timers.remove(&(earlier, service.clone()));
        }
        if let Some(at) = at {
            self.timer_of.insert(service.clone(), at);
            self.timers.insert((at, service.clone()));
        }
    }

    /// Replaces the waiting instances of a service. An unchanged demand keeps the result of its search.
    pub(super) fn set_waiting(
        &mut self,
        service: &Path,
        launch: Option<(Arc<Version>, Demand)>,
        now: Time,
    ) {
        let earlier = self.waiting.remove(service);
        let Some((version, demand)) = launch else {
            self.searches.remove(service);
            self.roles |= earlier.is_some();
            return;
        };
        let is_changed = earlier.as_ref().is_none_or(|it| it.demand != demand);
        if is_changed {
            self.searches.insert(service.clone());
        }
        let waiting = Waiting {
            version,
            demand,
            since: earlier.as_ref().map_or(now, |it| it.since),
            is_blocked: earlier.as_ref().is_some_and(|it| it.is_blocked),
            needs_revive: is_changed || earlier.is_some_and(|it| it.needs_revive),
        };
        self.waiting.insert(service.clone(), waiting);
    }

    fn search_all(&mut self) {
        self.searches.extend(self.waiting.keys().cloned());
    }

    /// Notes a scheduler event that is about to be applied to `state`.
    pub(super) fn note_event(&mut self, state: &State, event: &Event) {
        self.services.extend(event.service().cloned());
        let services_of =
            |id: &Uuid| state.deployments.get(id).into_iter().flat_map(|it| it.steps.iter());
        match event {
            Event::ServiceDefined { .. } => self.subscription = true,
            Event::DeploymentStarted { deployment, .. }
            | Event::RolloutFinished { deployment, .. } => {
                self.deployments.insert(*deployment);
            }
            Event::DeploymentAdvanced { deployment } => {
                self.deployments.insert(*deployment);
                let started = state.deployments.get(deployment).map_or(0, |it| it.started_steps);
                let actions = services_of(deployment).nth(started).into_iter().flatten();
                self.services.extend(actions.map(|action| action.service.clone()));
            }
            Event::DeploymentEnded { deployment, .. } => {
                self.services
                    .extend(services_of(deployment).flatten().map(|it| it.service.clone()));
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

    /// Notes a cluster event that was applied to `cluster`.
    pub(super) fn note_cluster_event(
        &mut self,
        state: &State,
        cluster: &statemachine::State,
        event: &ClusterEvent,
    ) {
        let mut agent_changed = |agent: AgentId| {
            self.agents.insert(agent);
            self.services.extend(self.per_agent.iter().cloned());
            let tasks = cluster.agents.get(&agent).into_iter().flat_map(|it| &it.tasks);
            for task in tasks.filter(|it| Some(it.framework) == state.framework) {
                if let Some(Owner::Instance(service, _)) = state.owners.get(&task.task) {
                    self.services.insert(service.clone());
                }
            }
        };
        match event {
            ClusterEvent::AgentRegistered(it) => agent_changed(it.id),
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
                self.services.extend(self.waiting.keys().cloned());
            }
            ClusterEvent::TaskUpdated(it) => {
                if Some(it.key.framework) == state.framework {
                    self.tasks.insert(it.key.task.clone());
                }
                if it.latest.is_terminal() {
                    self.agents.extend(cluster.tasks.get(&it.key).map(|task| task.agent));
                }
            }
            ClusterEvent::ExecutorEnded(it) => self.agents.extend([it.key.agent]),
            ClusterEvent::FrameworkStopped(it) => self.agents.extend([it.agent]),
            ClusterEvent::ResourcesConverted(it) => self.agents.extend([it.agent]),
            ClusterEvent::MaintenanceScheduled(_)
            | ClusterEvent::MachinesDowned(_)
            | ClusterEvent::MachinesUpped(_) => {
                self.services.extend(state.services.keys().cloned());
                self.search_all();
            }
            ClusterEvent::FrameworkRemoved(it) if Some(it.id) == state.framework => {
                *self = Self::everything(state);
            }
            ClusterEvent::FrameworkRemoved(_) | ClusterEvent::QuotasUpdated(_) => self.search_all(),
            _ => {}
        }
    }
}
