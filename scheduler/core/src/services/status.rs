//! Reports what a service waits for, and predicts whether a change would fit.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::AgentId;

use super::contact::is_serving;
use super::dependants::stops_after;
use super::health::failing_probe;
use super::plan::{Hold, plan};
use super::prerequisites::awaited;
use super::stateful::DataHold;
use super::survey::is_replaced_in_place;
use super::versions::current_failure;
use crate::event::{Event, apply};
use crate::host::View;
use crate::model::{Action, Eviction, FailedUpdate, Path, Service, State, Workload};
use crate::placement::{
    Demand, Explanation, Obstacle, Rejected, Shortage, Site, Spread, fits_when_empty, simulate,
};
use crate::preemption::{explain_wait, is_withheld, select};
use crate::waits::{Outlook, Remedy, Turn, TurnCause, Wait};

/// The maximum number of instances per service for which evictions are predicted.
const FORECAST_EVICTIONS_MAX: usize = 100;

/// The progress of a service towards its definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// For a per-agent service, the number of matching agents.
    pub desired: usize,
    /// The number of instances of any version that are ready and known to be alive.
    pub serving: usize,
    /// The number of healthy instances of the deployed version that count towards `desired`.
    pub healthy: usize,
    /// The number of instances that wait for an agent or for the launch delay.
    pub waiting: usize,
    /// The number of instances that delay a drain or maintenance window until they are replaced.
    pub evacuating: usize,
    pub hold: Option<Hold>,
    /// A planned stop that waits for its member set. One that only waits to be the last hides no other.
    pub turn: Option<Turn>,
    /// The instances that wait for an agent.
    pub demand: Option<Demand>,
    /// The latest update, if it failed and no deployment runs.
    pub failed_update: Option<Arc<FailedUpdate>>,
    /// Whether the definition is still that of `failed_update`, which was not rolled back.
    pub is_failed: bool,
    /// The number of instances that exited with 0 and stay stopped. `desired` does not count them.
    pub completed: usize,
    /// Why no agent can provide its group volumes.
    pub volume_obstacle: Option<Arc<str>>,
    /// The latest result of a health check that an instance does not pass.
    pub(crate) probe: Option<Arc<str>>,
    /// The prerequisite that must start first, or the dependant that must stop first.
    awaited: Option<Path>,
    /// Whether an instance failed, and stays stopped.
    has_given_up: bool,
    is_at_minimum: bool,
    /// An agent that is out of contact and has an instance, and whether that instance waits for it.
    absent: Option<(AgentId, bool)>,
    /// Set if only its anonymous volumes keep that instance there.
    absent_replica: Option<DataHold>,
    failover: Option<crate::template::Failover>,
}

/// Returns the progress of a service.
pub fn status(state: &State, view: View<'_>, service: &Service) -> Status {
    let plan = plan(state, view, service, false);
    let stays = is_replaced_in_place(service, &service.current)
        || service.current.spec.unreachable.is_none();
    let absent = service.instances.values().find(|it| it.silence.is_some() && !it.is_stopped());
    Status {
        absent_replica: absent
            .filter(|it| it.may_have_data() && !service.current.spec.template.has_group_volumes())
            .and_then(|it| Some(DataHold::Replica { number: it.replica?.number, agent: it.agent })),
        absent: absent.map(|it| (it.agent, stays)),
        failover: service.current.spec.lifecycle.failover,
        probe: if plan.healthy < plan.desired {
            failing_probe(state, view, service)
        } else {
            service.active_rollout().and(service.route_errors()).map(|it| it.cause.clone())
        },
        desired: plan.desired,
        serving: service
            .instances
            .values()
            .filter(|it| is_serving(state, view.cluster, it))
            .count(),
        failed_update: service.failed_update.clone().filter(|_| service.rollout.is_none()),
        is_failed: current_failure(service).is_some(),
        completed: plan.ended.succeeded,
        volume_obstacle: if let Some(Site::Nowhere(it)) = plan.site { Some(it) } else { None },
        awaited: awaited(state, view.cluster, service)
            .or_else(|| stops_after(state, view.cluster, service))
            .or(plan.absent_owner),
        has_given_up: plan.ended.failed > 0,
        is_at_minimum: plan.is_at_minimum,
        healthy: plan.healthy,
        waiting: plan.waiting,
        evacuating: plan.evacuating,
        hold: plan.preparers.first().map(|(_, agent)| Hold::Preparation(*agent)).or(plan.hold),
        turn: plan.turns.into_values().flatten().min_by_key(|it| it.cause == TurnCause::Last),
        demand: plan.launch.map(|(_, demand)| demand),
    }
}

impl Status {
    /// Describes its [`Self::wait`].
    pub fn reason(&self, state: &State, view: View<'_>) -> Option<String> {
        self.wait(state, view).map(|wait| wait.to_string())
    }

    /// Returns what the service waits for, unless it only waits for instances to start, or else the failure of its
    /// latest update. If instances wait for an agent, it evaluates every agent.
    pub fn wait(&self, state: &State, view: View<'_>) -> Option<Wait> {
        if let Some(other) = &self.awaited {
            return Some(Wait::Prerequisite(other.clone()));
        } else if let Some(obstacle) = &self.volume_obstacle {
            return Some(Wait::Volume(obstacle.clone()));
        } else if self.has_given_up && self.failed_update.is_none() {
            return Some(Wait::RestartPolicy);
        }
        if let Some(demand) = &self.demand {
            let explanation = explain_wait(state, view, demand);
            let remedy = match () {
                () if explanation.suitable > 0 => None,
                () if is_too_large(view, demand, &explanation) => Some(Remedy::TooLarge),
                () => self.is_at_minimum.then_some(Remedy::AtMinimum),
            };
            return Some(Wait::Placement(explanation.into(), remedy));
        }
        if let Some(probe) = &self.probe
            && self.absent.is_none()
            && self.failed_update.is_none()
            && matches!(self.hold, None | Some(Hold::Ceiling(_)))
        {
            return Some(Wait::HealthCheck(probe.clone()));
        }
        let held = self.hold.map(|hold| of_hold(hold, view)).or_else(|| self.absence(view));
        held.or_else(|| self.turn.clone().map(Wait::Turn)).or_else(|| {
            let cause = self.failed_update.as_ref()?.cause.clone();
            Some(Wait::FailedUpdate { cause, is_rolled_back: !self.is_failed })
        })
    }

    fn absence(&self, view: View<'_>) -> Option<Wait> {
        let (id, stays) = self.absent.filter(|_| self.serving < self.desired)?;
        Some(Wait::AbsentAgent {
            host: hostname(view, id),
            is_in_maintenance: view.cluster.is_in_maintenance(id),
            outlook: match self.failover {
                Some(_) => Outlook::FailsOver,
                None if stays => Outlook::Stays,
                None => Outlook::IsReplaced,
            },
            remedy: self.absent_replica.map(|hold| hold.describe(view).into()),
        })
    }
}

fn of_hold(hold: Hold, view: View<'_>) -> Wait {
    match hold {
        Hold::Dependencies => Wait::Dependencies,
        Hold::Backoff(until) => Wait::Backoff { remaining_ms: until.since_ms(view.now) },
        Hold::Data(hold) => Wait::Volume(hold.describe(view).into()),
        Hold::Preparation(agent) => Wait::Preparation(agent.map(|id| hostname(view, id))),
        Hold::Promotion => Wait::Promotion,
        Hold::StartOrder => Wait::StartOrder,
        Hold::Ceiling(ceiling) => Wait::Ceiling(ceiling),
    }
}

fn hostname(view: View<'_>, id: AgentId) -> Arc<str> {
    let known = view.cluster.agents.get(&id).map(|agent| agent.description.hostname.clone());
    known.unwrap_or_else(|| view.cluster.agent_text(id).into())
}

/// Returns whether agents are short of a resource that none of them would have if it were empty.
fn is_too_large(view: View<'_>, demand: &Demand, explanation: &Explanation) -> bool {
    let is_short =
        |it: &Rejected| matches!(it.obstacle, Obstacle::Shortage(Shortage::Amount { .. }));
    demand.pinned.is_empty()
        && explanation.rejected.iter().any(is_short)
        && !fits_when_empty(view, &Demand { spread: Spread::default(), ..demand.clone() })
}

/// Whether the first launches of a changed service fit beside everything that runs now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    pub service: Path,
    pub desired: usize,
    /// The number of instances that the deployment launches at once.
    pub launches: usize,
    /// The number of those that fit into the unused resources and those of the instances that it stops at once.
    pub fitting: usize,
    /// The number of instances that it stops at once.
    pub stops: usize,
    /// Why the others do not fit.
    pub explanation: Option<Explanation>,
    /// The first evictions that would make room for them.
    pub evictions: Vec<Eviction>,
}

/// Predicts the first steps of the deployment that `events` start, in its order. Nothing is changed.
pub fn forecast(state: &State, view: View<'_>, events: &[Event]) -> Vec<Forecast> {
    let Some(Event::DeploymentStarted { deployment, steps, .. }) = events.first() else {
        return Vec::new();
    };
    let (mut state, mut cluster) = (state.clone(), view.cluster.clone());
    let advances = steps.iter().map(|_| Event::DeploymentAdvanced { deployment: *deployment });
    let start = |it: &Action| Event::RolloutStarted {
        deployment: *deployment,
        service: it.service.clone(),
    };
    for event in events.iter().cloned().chain(advances).chain(steps.iter().flatten().map(start)) {
        apply(&mut state, view.now, &event);
    }
    let mut forecasts = Vec::new();
    for action in steps.iter().flatten() {
        let id = &action.service;
        let stops = stop_withdrawn(&mut state, &mut cluster, view, id);
        let Some(service) = state.services.get(id) else { continue };
        let before = View { cluster: &cluster, ..view };
        let plan = plan(&state, before, service, false);
        let (service, desired) = (id.clone(), plan.desired);
        let mut forecast = Forecast {
            service,
            desired,
            launches: 0,
            fitting: 0,
            stops,
            explanation: None,
            evictions: Vec::new(),
        };
        if let Some((_, mut demand)) = plan.launch {
            let mut pools = BTreeMap::new();
            forecast.launches = demand.len();
            if !is_withheld(&state, before, &demand) {
                forecast.fitting = simulate(&state, before, &mut demand, &mut pools);
            }
            let limit = crate::placement::exceeded_limit(before, &demand, forecast.fitting + 1);
            for (agent, pool) in pools {
                if let Some(agent) = cluster.agents.get_mut(&agent).map(std::sync::Arc::make_mut) {
                    agent.used = agent.total.without(&pool);
                }
            }
            if !demand.is_empty() {
                let after = View { cluster: &cluster, ..view };
                let explanation = explain_wait(&state, after, &demand);
                forecast.evictions = select(
                    &state,
                    after,
                    &Workload::Service(id.clone()),
                    &demand,
                    demand.count.min(FORECAST_EVICTIONS_MAX),
                );
                forecast.explanation = Some(Explanation { limit, ..explanation });
            }
        }
        forecasts.push(forecast);
    }
    forecasts
}

/// Treats the instances that the plan withdraws as terminated, in private copies of both states.
fn stop_withdrawn(
    state: &mut State,
    cluster: &mut statemachine::State,
    view: View<'_>,
    id: &Path,
) -> usize {
    let Some(service) = state.services.get(id).cloned() else { return 0 };
    // A forecast does not wait for dependants.
    state.dependants.clear();
    if service.instances.is_empty() {
        return 0;
    }
    let withdrawn = plan(state, View { cluster: &*cluster, ..view }, &service, false).withdraw;
    for instance in withdrawn.iter().filter_map(|(id, _)| service.instances.get(id)) {
        for task in instance.tasks.iter().filter_map(|it| state.task(view.cluster, &it.id)) {
            if let Some(agent) = cluster.agents.get_mut(&task.agent).map(std::sync::Arc::make_mut) {
                agent.used.remove_all(&task.resources);
            }
        }
        let (service, is_stateful) = (id.clone(), instance.reservation.is_some());
        let event = if is_stateful {
            Event::InstanceStopped { service, instance: instance.id }
        } else {
            Event::InstanceRemoved { service, instance: instance.id }
        };
        apply(state, view.now, &event);
    }
    withdrawn.len()
}
