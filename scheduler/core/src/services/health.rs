//! Evaluates the checks of an instance: whether it has become ready, and whether a health check has reached its limit.

use std::sync::Arc;

use statemachine::{Reason, TaskState};

use super::monitor::doubt;
use super::ports::describe_wait;
use super::responses::Doubt;
use crate::host::View;
use crate::model::{Instance, Service, Spec, State};

/// The limit for an adopted task with a health check that its service's definition lacks. It is the default of the APIs.
const ADOPTED_FAILURES_MAX: u32 = 3;
/// Until this long after a launch, the wait for the first response is not worth a message.
const SLOW_RESPONSE_MS: u64 = 5000;

/// Returns whether a running instance may receive traffic. An adopted instance may have other checks than `spec`.
pub(crate) fn passes_checks(
    state: &State,
    view: View<'_>,
    spec: &Spec,
    instance: &Instance,
) -> bool {
    let (mut needs_readiness, mut has_readiness) = (false, false);
    for (own, policy) in instance.tasks.iter().zip(&spec.tasks).filter(|it| it.0.ended.is_none()) {
        let Some(task) = state.task(view.cluster, &own.id) else { return false };
        let (has_health_check, has_readiness_check) = if instance.is_adopted {
            view.wire.checks(task)
        } else {
            (policy.max_health_failures.is_some(), true)
        };
        let is_healthy = !has_health_check
            || own.health.as_ref().is_some_and(|it| it.failures == 0)
            || crate::planted("HealthIgnored");
        // The state can be ahead of the updates, and discovery needs the address in the update.
        if !is_healthy || !task.statuses.iter().any(|it| it.state == TaskState::Running) {
            return false;
        }
        if spec.has_readiness_check && has_readiness_check {
            needs_readiness = true;
            has_readiness |= view.wire.is_ready(spec, task);
        }
    }
    has_readiness || !needs_readiness
}

/// Returns the latest failure of a health check of the deployed version, even if a grace period keeps it from counting,
/// or else the port or the response that it waits for.
pub(super) fn failing_probe(state: &State, view: View<'_>, service: &Service) -> Option<Arc<str>> {
    let target = service.target()?;
    let current = || {
        service
            .instances
            .values()
            .filter(|it| it.stopping.is_none() && !service.is_outdated(it, target))
    };
    let failure = current().flat_map(|it| &it.tasks).find_map(|own| {
        if let Some(health) = &own.health {
            return health.cause.clone().filter(|_| health.failures > 0);
        }
        let status = state.task(view.cluster, &own.id)?.statuses.last()?;
        // Of the updates with this reason, only those of a failed health check have a message.
        status.message.clone().filter(|message| {
            status.reason == Some(Reason::TASK_CHECK_STATUS_UPDATED) && !message.is_empty()
        })
    });
    failure.or_else(|| {
        let describe = |instance: &Arc<Instance>| {
            describe_wait(state, view, service, instance).or_else(|| {
                let found = doubt(state, view, service, instance)?;
                let is_due = matches!(found, Doubt::Errors(_))
                    || view.now.since_ms(instance.launched_at) >= SLOW_RESPONSE_MS
                        && instance.closed_ports.is_none()
                        && passes_checks(state, view, &target.spec, instance);
                is_due.then(|| found.describe())
            })
        };
        current().find_map(describe).map(Arc::from)
    })
}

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
    let spec = service.policy_of(instance);
    let checks = spec.template.containers.get(index).map_or(&[][..], |it| &it.health_checks[..]);
    // The task's own count adds up the failures of all checks.
    let known = state.task(view.cluster, &task.id).filter(|_| checks.len() > 1);
    let mut counts: Vec<(u32, u32)> =
        if let Some(each) = known.and_then(|it| view.wire.health_failures(it)) {
            each.into_iter().zip(checks.iter().map(|it| it.max_failures)).collect()
        } else {
            let limit = spec.tasks.get(index).and_then(|it| it.max_health_failures);
            let fallback = if instance.is_adopted { ADOPTED_FAILURES_MAX } else { 0 };
            vec![(task.health_failures(), limit.unwrap_or(fallback))]
        };
    counts.retain(|(_, limit)| *limit > 0);
    counts
}
