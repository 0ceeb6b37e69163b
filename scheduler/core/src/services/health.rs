//! Decides whether an instance has failed too many health checks.

use crate::host::View;
use crate::model::{Instance, Service, State};

/// Returns whether any health check of an instance has reached its own limit of consecutive failures.
pub(super) fn exceeds_health_failures(
    state: &State,
    view: View<'_>,
    service: &Service,
    instance: &Instance,
) -> bool {
    let spec = &service.version_of(instance).spec;
    let reaches = |failures: u32, limit: u32| limit > 0 && failures >= limit;
    let tasks = instance.tasks.iter().zip(&spec.tasks).enumerate();
    let mut failing = tasks.filter(|(_, (it, _))| it.ended.is_none() && it.health_failures() > 0);
    failing.any(|(index, (task, policy))| {
        // The instance's own count adds up the failures of all checks.
        let checks =
            spec.template.containers.get(index).map_or(&[][..], |it| &it.health_checks[..]);
        let known = state.task(view.cluster, &task.id).filter(|_| checks.len() > 1);
        match known.and_then(|known| view.wire.health_failures(known)) {
            Some(each) => {
                each.iter().zip(checks).any(|(count, it)| reaches(*count, it.max_failures))
            }
            None => {
                policy.max_health_failures.is_some_and(|it| reaches(task.health_failures(), it))
            }
        }
    })
}
