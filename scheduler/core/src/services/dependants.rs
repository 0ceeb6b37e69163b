//! Stops services in the reverse of their start order.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::prerequisites::is_gated;
use super::survey::is_in_contact;
use crate::model::{Path, Scale, Service, State};

/// Iterates over the services that have this one as a prerequisite.
pub(super) fn dependants<'a>(
    state: &'a State,
    id: &'a Path,
) -> impl Iterator<Item = &'a Arc<Service>> {
    let pairs = state.dependants.range((id.clone(), Path::root())..);
    pairs
        .take_while(move |(own, _)| own == id)
        .filter_map(move |(_, other)| state.services.get(other))
}

/// Returns whether all instances of a service are to stop, without waiting for a later step of a deployment.
fn is_stopping(state: &State, service: &Service) -> bool {
    let version = if is_gated(state, service) { Some(&service.current) } else { service.target() };
    service.is_removed
        || service.current.spec.lifecycle.stopped
        || version.is_some_and(|it| it.scale == Scale::Count(0))
}

/// Returns a direct or indirect dependant that stops together with a service, and still runs. An agent that is out of
/// contact delays nothing.
pub(crate) fn stops_after(
    state: &State,
    cluster: &statemachine::State,
    service: &Service,
) -> Option<Path> {
    if !is_stopping(state, service) {
        return None;
    }
    let (mut pending, mut visited, mut running) = (vec![&service.id], BTreeSet::new(), None);
    while let Some(id) = pending.pop() {
        for other in dependants(state, id).filter(|it| visited.insert(it.id.clone())) {
            // Admission does not see the cycles that pass through a removed service.
            if other.id == service.id {
                return None;
            }
            pending.push(&other.id);
            let mut instances = other.instances.values();
            if is_stopping(state, other)
                && instances.any(|it| !it.is_stopped() && is_in_contact(cluster, it))
            {
                running = Some(&other.id);
            }
        }
    }
    running.cloned()
}
