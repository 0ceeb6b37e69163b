//! Reports what a drain does to the services and jobs on an agent, and what it waits for.

use std::collections::BTreeMap;

use statemachine::{AgentId, TaskKey};

use crate::host::View;
use crate::model::{Owner, Scale, Service, State, Workload};
use crate::services::{is_serving, status};
use crate::waits::Wait;

/// The maximum number of services whose reason is computed. Each evaluates every agent.
const REASONS_MAX: usize = 100;

/// The part of one workload that runs on an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Departure {
    pub workload: Workload,
    /// The number of instances, or of a job's tasks.
    pub count: usize,
    pub treatment: Treatment,
    /// The number of the service's instances that serve on other agents.
    pub serving_elsewhere: usize,
    /// Why the replacements are not running, once the drain has started.
    pub reason: Option<Wait>,
}

/// What a drain does to a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Treatment {
    /// Its instances stop at once, and return only with the agent, which has their volumes.
    Stop,
    /// Its instance stops at once, and then starts elsewhere.
    Restart,
    /// Its instances stop once their replacements are healthy.
    Replace,
    /// Its tasks may finish, for at most the maximum grace period.
    Finish,
    /// Its instance stops after all other tasks.
    StopLast,
}

/// Lists the workloads on an agent, whether it is draining or not, in the order in which they stop.
pub fn departures(state: &State, view: View<'_>, agent: AgentId) -> Vec<Departure> {
    let Some(agent) = view.cluster.agents.get(&agent) else { return Vec::new() };
    let is_active = |key: &&TaskKey| {
        Some(key.framework) == state.framework
            && view.cluster.tasks.get(*key).is_some_and(|it| !it.state.is_terminal())
    };
    let mut owners: BTreeMap<Workload, Vec<&Owner>> = BTreeMap::new();
    for owner in agent.tasks.iter().filter(is_active).filter_map(|it| state.owners.get(&it.task)) {
        let known = owners.entry(owner.workload()).or_default();
        // The tasks of a pod are adjacent.
        if known.last() != Some(&owner) {
            known.push(owner);
        }
    }
    let (mut departures, mut explained) = (Vec::new(), 0);
    for (workload, owners) in owners {
        let service = match &workload {
            Workload::Service(id) => state.services.get(id),
            Workload::Job(_) => None,
        };
        let treatment = service.map_or(Treatment::Finish, |it| treatment(it, agent.id));
        let instances = service.into_iter().flat_map(|it| it.instances.values());
        let serving_elsewhere = instances
            .filter(|it| it.agent != agent.id && is_serving(state, view.cluster, it))
            .count();
        let is_explained =
            treatment == Treatment::Replace && agent.is_draining() && explained < REASONS_MAX;
        explained += usize::from(is_explained);
        let status = service.filter(|_| is_explained).map(|it| status(state, view, it));
        let reason = status.filter(|it| it.waiting > 0).and_then(|it| it.wait(state, view));
        let count = owners.len();
        departures.push(Departure { workload, count, treatment, serving_elsewhere, reason });
    }
    departures.sort_by_key(|it| it.treatment);
    departures
}

fn treatment(service: &Service, agent: AgentId) -> Treatment {
    let version = service.target().unwrap_or(&service.current);
    let has_data =
        service.instances.values().any(|it| it.agent == agent && it.passes_data_to(version));
    if version.scale == Scale::PerAgent {
        Treatment::StopLast
    } else if has_data
        || version.spec.has_homes()
        || version.spec.needs.is_stateful()
        || version.spec.template.has_group_volumes()
    {
        Treatment::Stop
    } else if version.spec.is_exclusive
        || version.spec.lifecycle.step
        || service.replicas().any(|(instance, _)| instance.has_anonymous_volumes())
    {
        Treatment::Restart
    } else {
        Treatment::Replace
    }
}
