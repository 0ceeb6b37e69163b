//! Finds the service that another one waits for.

use super::exits::exits_of;
use super::monitor::window_ms;
use super::survey::{Condition, condition};
use crate::members::peers;
use crate::model::{Path, Phase, Scale, Service, State};
use crate::template::Milestone;

/// Returns whether a deployment has started the service's step, but not yet its rollout.
pub(crate) fn is_gated(state: &State, service: &Service) -> bool {
    let rollout = service.rollout.filter(|it| it.phase == Phase::Queued);
    let deployment = rollout.and_then(|it| state.deployments.get(&it.deployment));
    deployment.is_some_and(|it| it.pending.contains(&service.id))
}

/// Returns the first prerequisite that delays the rollout of a service or, if its first deployment ended before it
/// reached the service, its first launch.
pub(crate) fn awaited(
    state: &State,
    cluster: &statemachine::State,
    service: &Service,
) -> Option<Path> {
    let is_unmet = |(id, milestone): &(Path, Milestone)| {
        let Some(other) = state.service(id) else { return false };
        if is_missed(state, cluster, service, other) {
            return false;
        }
        let has_started = || *milestone == Milestone::Started && has_started(state, cluster, other);
        match (service.rollout, other.rollout) {
            (Some(own), Some(it)) if own.phase == Phase::Queued => {
                // Their monitoring can overlap, unless this service would give up a working version meanwhile.
                let may_follow = || {
                    has_started()
                        || service.updated_by(&service.current).is_none()
                            && is_only_monitored(other)
                };
                own.deployment == it.deployment
                    && (it.phase == Phase::Queued || it.phase == Phase::Active && !may_follow())
            }
            (Some(_), _) => false,
            (None, _) => service.is_new() && !(works(other) || has_started()),
        }
    };
    // A service that stops goes before its prerequisites.
    let starts = !service.is_removed && !service.current.runs_nothing();
    service.prerequisites().filter(|_| starts).find(is_unmet).map(|(id, _)| id)
}

/// Returns whether a service is a broken member of the set of `other`, which cannot stop for its own update without it.
fn is_missed(
    state: &State,
    cluster: &statemachine::State,
    service: &Service,
    other: &Service,
) -> bool {
    let serves = |own: &Service| {
        own.instances.values().any(|instance| {
            instance.is_ready() && condition(state, cluster, instance) == Condition::Running
        })
    };
    !service.is_new()
        && !serves(service)
        && serves(other)
        && peers(state, service).any(|peer| peer.id == other.id)
}

/// Returns whether a service must have no instance yet. Its target has never met its prerequisites.
pub(crate) fn awaits_first_start(
    state: &State,
    cluster: &statemachine::State,
    service: &Service,
) -> bool {
    service.is_new() && awaited(state, cluster, service).is_some()
}

fn has_started(state: &State, cluster: &statemachine::State, service: &Service) -> bool {
    let mut new =
        service.instances.values().filter(|it| !service.is_outdated(it, &service.current));
    exits_of(service, &service.current.spec).is_some()
        || new.any(|it| condition(state, cluster, it) == Condition::Running)
}

/// Returns whether all instances of a service that is no update are ready, so that its rollout only awaits their monitoring.
fn is_only_monitored(service: &Service) -> bool {
    let version = &service.current;
    let running = || service.instances.values().filter(|instance| !instance.is_stopped());
    let desired = if let Scale::Count(count) = version.scale { count as usize } else { 1 };
    window_ms(&version.spec).is_some()
        && service.updated_by(version).is_none()
        && running().count() >= desired
        && running().all(|instance| instance.is_ready() && !service.is_outdated(instance, version))
}

/// Returns whether a step has succeeded, or an instance of another service has become ready.
fn works(service: &Service) -> bool {
    let version = &service.current;
    version.scale == Scale::Count(0)
        || exits_of(service, &version.spec).is_some_and(|it| it.succeeded > 0 && it.failed == 0)
        || !version.spec.lifecycle.step && service.instances.values().any(|it| it.is_ready())
}
