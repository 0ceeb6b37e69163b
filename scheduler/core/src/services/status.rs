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

/// The maximum number of instances per service for which evictions are predicted.
const FORECAST_EVICTIONS_MAX: usize = 100;

/// The remedy for an update that needs the resources or ports of the instances that it replaces.
const AT_MINIMUM: &str = ". To let the update stop an old instance first, lower minimumHealthy (in Marathon's \
     format minimumHealthCapacity), or set `order: stop-first` in a Compose file";
const TOO_LARGE: &str = ". It would not fit even on empty agents";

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

/// The kind of a [`Status::reason`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    Prerequisite,
    Volume,
    RestartPolicy,
    Placement,
    AbsentAgent,
    FailedUpdate,
    HealthCheck,
    Hold(Hold),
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
        probe: (plan.healthy < plan.desired).then(|| failing_probe(state, view, service)).flatten(),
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
        demand: plan.launch.map(|(_, demand)| demand),
    }
}

impl Status {
    /// Describes what the service waits for, unless it only waits for instances to start, or else why its
    /// latest update failed. If instances wait for an agent, it evaluates every agent.
    pub fn reason(&self, state: &State, view: View<'_>) -> Option<String> {
        self.wait(state, view).map(|(_, text)| text)
    }

    /// Returns the [`Self::reason`] with its kind.
    pub fn wait(&self, state: &State, view: View<'_>) -> Option<(Wait, String)> {
        if let Some(other) = &self.awaited {
            return Some((Wait::Prerequisite, format!("waiting for {other}")));
        } else if let Some(obstacle) = &self.volume_obstacle {
            return Some((Wait::Volume, obstacle.to_string()));
        } else if self.has_given_up && self.failed_update.is_none() {
            let text = "an instance failed, and its restart policy keeps it stopped";
            return Some((Wait::RestartPolicy, text.into()));
        }
        if let Some(demand) = &self.demand {
            let explanation = explain_wait(state, view, demand);
            let remedy = match () {
                () if explanation.suitable > 0 => "",
                () if is_too_large(view, demand, &explanation) => TOO_LARGE,
                () if self.is_at_minimum => AT_MINIMUM,
                () => "",
            };
            return Some((Wait::Placement, format!("{explanation}{remedy}")));
        }
        if let Some(probe) = &self.probe
            && self.absent.is_none()
            && self.failed_update.is_none()
            && matches!(self.hold, None | Some(Hold::Ceiling(_)))
        {
            return Some((Wait::HealthCheck, probe.to_string()));
        }
        let Some(hold) = self.hold else {
            if let Some((id, stays)) = self.absent.filter(|_| self.serving < self.desired) {
                let host = hostname(view, id);
                let outlook = if self.failover.is_some() {
                    "it fails over once its lease has expired, unless that is blocked"
                } else if stays {
                    "its instance cannot move, and waits for it"
                } else {
                    "its instances are replaced unless it returns"
                };
                let remedy = self.absent_replica.map(|it| format!(": {}", it.describe(view)));
                let text = format!(
                    "agent {host} is {}; {outlook}{}",
                    if view.cluster.is_in_maintenance(id) {
                        "down for maintenance"
                    } else {
                        "out of contact"
                    },
                    remedy.unwrap_or_default()
                );
                return Some((Wait::AbsentAgent, text));
            }
            let outcome = if self.is_failed { "failed" } else { "failed and was rolled back" };
            let cause = &self.failed_update.as_ref()?.cause;
            return Some((Wait::FailedUpdate, format!("the latest update {outcome}: {cause}")));
        };
        Some((Wait::Hold(hold), describe(hold, view)))
    }
}

fn describe(hold: Hold, view: View<'_>) -> String {
    match hold {
        Hold::Dependencies => "its dependencies are not deployed yet".into(),
        Hold::Backoff(until) => {
            format!(
                "backing off for {:.1} s after a failure",
                until.since_ms(view.now) as f64 / 1000.0
            )
        }
        Hold::Data(hold) => hold.describe(view),
        Hold::Preparation(Some(agent)) => format!(
            "waiting for agent {} to validate the new version and pull its images",
            hostname(view, agent)
        ),
        Hold::Preparation(None) => {
            "no agent satisfies the constraints and the size of the new version".into()
        }
        Hold::Promotion => "the canaries are healthy, and wait for promotion".into(),
        Hold::Ceiling(ceiling) => {
            format!("the update allows at most {ceiling} instances at a time")
        }
    }
}

fn hostname(view: View<'_>, id: AgentId) -> String {
    let known = view.cluster.agents.get(&id).map(|agent| agent.description.hostname.to_string());
    known.unwrap_or_else(|| view.cluster.agent_text(id))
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
