//! Applies the restart policy of a service to the exits of its instances.

use statemachine::{Reason, Status, TaskId, TaskState};

use super::handover::is_heir;
use crate::model::{Exits, Instance, Scale, Service, Spec, State, Version};
use crate::template::Restart;

/// `REASON_CONTAINER_LIMITATION_MEMORY`.
const OOM_KILLED: Reason = Reason(8);

/// The numbers of a service's instances that stay stopped.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) succeeded: usize,
    pub(crate) failed: usize,
}

impl Tally {
    /// Counts them. A step runs only in a deployment other than a rollback, and otherwise counts as done.
    pub(super) fn of(state: &State, service: &Service, spec: &Spec, desired: usize) -> Self {
        if spec.lifecycle.step
            && (service.active_rollout().is_none() || is_rolling_back(state, service))
        {
            return Self { succeeded: desired, failed: 0 };
        }
        let count =
            |it: &Exits| Self { succeeded: it.succeeded as usize, failed: it.failed as usize };
        exits_of(service, spec).map_or_default(count)
    }

    /// Reduces a number of launches, given the number of instances that the service lacks.
    pub(super) fn limit(self, launches: usize, lacking: usize) -> usize {
        match self.succeeded + self.failed {
            0 => launches,
            ended => launches.min(lacking.saturating_sub(ended)),
        }
    }
}

/// Returns the exits of a service's instances with this definition.
pub(super) fn exits_of<'a>(service: &'a Service, spec: &Spec) -> Option<&'a Exits> {
    service.exits.as_deref().filter(|it| it.fingerprint == spec.fingerprint)
}

/// Returns whether instances stay stopped that the next deployment must start, even of the same definition.
pub(super) fn has_stopped(service: &Service) -> bool {
    let spec = &service.current.spec;
    exits_of(service, spec)
        .is_some_and(|it| it.failed > 0 || it.succeeded > 0 && !spec.lifecycle.step)
}

/// Returns whether the deployment that works on a service reverses another.
pub(crate) fn is_rolling_back(state: &State, service: &Service) -> bool {
    let deployment = service.active_rollout().and_then(|it| state.deployments.get(&it.deployment));
    deployment.is_some_and(|it| it.rollback_of.is_some())
}

/// Returns whether a version with ports updates one that has accepted connections, and whose instances may have stopped first.
fn updates_server(service: &Service, version: &Version) -> bool {
    let ports =
        service.updated_by(version).and_then(|stable| service.ports.get(&stable.spec.fingerprint));
    ports.is_some_and(|states| states.values().any(|is_open| *is_open))
        && version.spec.template.entrances().next().is_some()
}

/// Counts the end of a task that the scheduler had not stopped, and returns whether it is a success. Returns `None` if
/// the instance is replaced as in any service.
pub(crate) fn count_exit(
    state: &State,
    service: &Service,
    (instance, task): (&Instance, &TaskId),
    status: &Status,
) -> Option<(Exits, bool)> {
    let version = service.version_of(instance);
    let lifecycle = &version.spec.lifecycle;
    let is_deploying = service.active_rollout().is_some();
    let is_replaced = is_deploying && service.is_outdated(instance, &service.current);
    let is_own_exit = match status.state {
        TaskState::Finished => true,
        TaskState::Failed => lifecycle.step || status.reason.is_none_or(|it| it == OOM_KILLED),
        TaskState::Error => lifecycle.step,
        _ => false,
    };
    if lifecycle.restart == Restart::Always || is_replaced || !is_own_exit {
        return None;
    }
    // A server that exits at once must not replace a working one, whatever its status.
    let replaces_server = is_deploying
        && (updates_server(service, version)
            || is_heir(state, service)
            || service
                .instances
                .values()
                .any(|it| it.is_ready() && service.is_outdated(it, version)));
    let is_success = status.state == TaskState::Finished && (lifecycle.step || !replaces_server);
    let (fingerprint, task) = (version.spec.fingerprint, task.clone());
    let mut exits = Exits { fingerprint, succeeded: 0, failed: 0, retries: 0, task };
    if let Some(it) = exits_of(service, &version.spec) {
        (exits.succeeded, exits.failed, exits.retries) = (it.succeeded, it.failed, it.retries);
    }
    let count = if let Scale::Count(count) = version.scale { count } else { 1 };
    let counter = match (lifecycle.restart, lifecycle.retries) {
        _ if is_success => &mut exits.succeeded,
        (Restart::OnFailure, None) => return None,
        (Restart::OnFailure, Some(it)) if exits.retries < it.saturating_mul(count) => {
            &mut exits.retries
        }
        _ => &mut exits.failed,
    };
    *counter = counter.saturating_add(1);
    Some((exits, is_success))
}
