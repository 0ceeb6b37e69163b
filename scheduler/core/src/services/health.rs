//! Compares the consecutive failures of each health check with its own limit.

use crate::host::View;
use crate::model::{Instance, Service, State};

/// Returns whether a health check of an instance has reached its limit.
pub(super) fn exceeds_health_failures(
    state: &State,
    view: View<'_>,
    service: &Service,
    instance: &Instance,
) -> bool {
    (0..instance.tasks.len()).any(|index| {
        let counts = health_failures(state, view, (service, instance), index);
        counts.into_iter().any(|(failures, limit)| failures >= limit)
    })
}

/// Returns the failures and the limit of the health checks of one task, except those without a limit. A task that has
/// ended or is healthy has none.
pub(crate) fn health_failures(
    state: &State,
    view: View<'_>,
    (service, instance): (&Service, &Instance),
    index: usize,
) -> Vec<(u32, u32)> {
    let failing =
        instance.tasks.get(index).filter(|it| it.ended.is_none() && it.health_failures() > 0);
    let Some(task) = failing else { return Vec::new() };
    let spec = &service.version_of(instance).spec;
    let checks = spec.template.containers.get(index).map_or(&[][..], |it| &it.health_checks[..]);
    // The task's own count adds up the failures of all checks.
    let known = state.task(view.cluster, &task.id).filter(|_| checks.len() > 1);
    let mut counts: Vec<(u32, u32)> =
        if let Some(each) = known.and_then(|it| view.wire.health_failures(it)) {
            each.into_iter().zip(checks.iter().map(|it| it.max_failures)).collect()
        } else {
            let limit = spec.tasks.get(index).and_then(|it| it.max_health_failures);
            vec![(task.health_failures(), limit.unwrap_or_default())]
        };
    counts.retain(|(_, limit)| *limit > 0);
    counts
}
