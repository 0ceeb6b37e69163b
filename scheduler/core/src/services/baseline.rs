//! Chooses the instances that are asked for the responses of the previous version.

use std::sync::Arc;

use task_preparation::observation::RouteRequest;

use super::handover::is_heir;
use super::responses::{is_observable, requests};
use super::survey::{Condition, condition, is_in_contact};
use crate::host::View;
use crate::model::{Instance, Service, State};
use crate::template::Route;

/// The previous version must respond well within the limit for errors, or a dependency that hangs would count against the new one.
pub(crate) const BASELINE_TIMEOUT_MS: u64 = 5000;

/// Returns whether the agent of an instance can be asked about it now.
pub(crate) fn can_inquire(
    state: &State,
    view: View<'_>,
    service: &Service,
    instance: &Instance,
) -> bool {
    instance.stopping.is_none()
        && is_observable(view, service, instance)
        && is_in_contact(view.cluster, instance)
        && condition(state, view.cluster, instance) == Condition::Running
}

/// Lists, for each route of the current version, a serving instance of the previous one with its request. That is the
/// service's own, whose route may have had another host, or that of the service whose route it takes over.
pub(crate) fn baseline_requests<'a>(
    state: &'a State,
    view: View<'_>,
    service: &'a Service,
) -> Vec<(&'a Instance, RouteRequest)> {
    let project = service.id.parent().filter(|_| is_heir(state, service));
    let others = project.into_iter().flat_map(|project| state.project_services(&project));
    let others = others.map(AsRef::as_ref).filter(|other| other.id != service.id);
    let own = service.updated_by(&service.current).map(|_| service);
    let mut old = Vec::new();
    for holder in own.into_iter().chain(others) {
        let Some(stable) = holder.stable_version() else { continue };
        let serves = |instance: &&Arc<Instance>| {
            instance.is_ready()
                && !holder.is_outdated(instance, stable)
                && can_inquire(state, view, holder, instance)
        };
        let Some(instance) = holder.instances.values().find(serves) else { continue };
        let all = requests(&stable.spec.template, BASELINE_TIMEOUT_MS);
        old.extend(all.map(|(_, request)| (holder.id == service.id, &**instance, request)));
    }
    let routes = &service.current.spec.template;
    let is_dropped = |old: &RouteRequest| routes.entrances().all(|new| new.address != old.route);
    let counterpart = |(_, new): (&Route, RouteRequest)| {
        let renamed = || {
            old.iter()
                .find(|(is_own, _, old)| *is_own && old.prefix == new.prefix && is_dropped(old))
        };
        let (_, instance, request) =
            old.iter().find(|(.., old)| old.route == new.route).or_else(renamed)?;
        Some((*instance, RouteRequest { route: new.route, ..request.clone() }))
    };
    requests(routes, BASELINE_TIMEOUT_MS).filter_map(counterpart).collect()
}
