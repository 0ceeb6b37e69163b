//! Chooses the routes that must respond before an update finishes.
//!
//! Comparing two versions side by side misses a service behind its project's proxy, one whose old version does not run,
//! and one that another update of the release has broken. So an update also answers for every route of its project,
//! unless that route had errors before the release.

use statemachine::cluster::FeatureLevel;
use task_preparation::observation::RouteRequest;

use super::baseline::{BASELINE_TIMEOUT_MS, can_inquire};
use super::handover::is_heir;
use super::monitor::window_ms;
use super::responses::{RESPONSE_TIMEOUT_MS, requests};
use super::sidecars::has_sidecars;
use crate::host::View;
use crate::model::{Instance, Phase, Service, State, Version};

/// A request, with the instance that receives it.
pub(crate) type Probe = (Instance, RouteRequest);

fn is_monitored(service: &Service) -> bool {
    !service.current.runs_nothing() && window_ms(&service.current.spec).is_some_and(|ms| ms > 0)
}

/// Returns whether a deployment is starting a service that was stopped.
fn is_resuming(service: &Service) -> bool {
    service.rollout.is_some()
        && !service.current.runs_nothing()
        && service.stable_version().is_some_and(Version::runs_nothing)
}

/// Iterates over a service, and the others of its Compose project.
fn members<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a Service> {
    let project = service.id.parent().filter(|_| service.current.spec.is_compose());
    let all = project.into_iter().flat_map(move |project| state.project_services(&project));
    let others = all.map(|other| &**other).filter(move |other| other.id != service.id);
    std::iter::once(service).chain(others.filter(|other| other.current.spec.is_compose()))
}

/// Returns whether the deployment of a Compose service gives another service a new definition or image.
fn updates_others(state: &State, service: &Service) -> bool {
    let rollout = service.rollout.filter(|_| service.current.spec.is_compose());
    let Some(deployment) = rollout.and_then(|own| state.deployments.get(&own.deployment)) else {
        return false;
    };
    deployment.actions().filter(|action| action.service != service.id).any(|action| {
        action.previous.as_ref().zip(state.service(&action.service)).is_some_and(|(old, other)| {
            old.spec.fingerprint != other.current.spec.fingerprint
                || old.images.conflicts_with(&other.current.images)
        })
    })
}

/// Returns whether the unfinished rollout of a service answers for the routes of its project.
pub(crate) fn is_judged(state: &State, view: View<'_>, service: &Service) -> bool {
    // A stopped proxy starts only after the update behind it, so it takes that update's place.
    let follows_update =
        || service.required_routes().next().is_some() || updates_others(state, service);
    view.cluster.cluster.feature_level >= FeatureLevel::SAFE_DEFAULTS
        && service.rollout.is_some_and(|rollout| rollout.phase != Phase::Done)
        && !service.is_removed
        && is_monitored(service)
        && (service.updated_by(&service.current).is_some()
            || is_heir(state, service)
            || is_resuming(service) && follows_update())
        // A sidecar may be what responds, and may wait for the rollout.
        && !has_sidecars(state, &service.id)
}

/// Lists the requests for the routes of a version, if a ready instance runs it.
fn probes(
    state: &State,
    view: View<'_>,
    (holder, version): (&Service, &Version),
    timeout_ms: u64,
) -> Vec<Probe> {
    let serving = holder.instances.values().find(|instance| {
        instance.is_ready()
            && !holder.is_outdated(instance, version)
            && can_inquire(state, view, holder, instance)
    });
    let Some(instance) = serving else { return Vec::new() };
    let probed = holder.version_of(instance).spec.template.probed_ports();
    let all = requests(&version.spec.template, timeout_ms).map(|(_, request)| request);
    all.filter(|request| probed.iter().any(|entrance| entrance.port == request.port))
        .map(|request| (Instance::clone(instance), request))
        .collect()
}

/// Lists the requests that show which routes respond before the update. The service's own routes are compared side by
/// side instead, unless another update can break both of its versions.
pub(crate) fn before(state: &State, view: View<'_>, service: &Service) -> Vec<Probe> {
    let holders = members(state, service).filter(|holder| {
        !holder.current.spec.template.routes.is_empty()
            && (holder.id != service.id || updates_others(state, service))
    });
    let versions = holders.filter_map(|holder| Some((holder, holder.stable_version()?)));
    versions.flat_map(|own| probes(state, view, own, BASELINE_TIMEOUT_MS)).collect()
}

/// Lists the routes that count without a response before the update. While a service is stopped, errors excuse nothing.
pub(crate) fn presumed(state: &State, service: &Service) -> Vec<String> {
    if !members(state, service).any(is_resuming) {
        return Vec::new();
    }
    let holders = members(state, service).filter(|holder| holder.stable.is_some());
    let all = holders.flat_map(|holder| requests(&holder.current.spec.template, 0));
    all.map(|(_, request)| request.route).collect()
}

/// Lists the requests that must pass once the old instances have stopped. A route can need an update that waits for this
/// one, which then answers for it alone.
pub(crate) fn after(state: &State, view: View<'_>, service: &Service) -> Vec<Probe> {
    let is_later = |other: &Service| {
        other.rollout.zip(service.rollout).is_some_and(|(theirs, own)| {
            theirs.deployment == own.deployment && theirs.phase == Phase::Queued
        }) && is_judged(state, view, other)
    };
    if service.required_routes().next().is_none()
        || !is_judged(state, view, service)
        || members(state, service).any(is_later)
    {
        return Vec::new();
    }
    let holders = members(state, service).filter(|holder| is_monitored(holder));
    let all = holders.flat_map(|holder| {
        probes(state, view, (holder, &**holder.working_version()), RESPONSE_TIMEOUT_MS)
    });
    all.filter(|(_, request)| service.required_routes().any(|(route, _)| *route == request.route))
        .collect()
}
