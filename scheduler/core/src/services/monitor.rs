//! Decides when the crash of a new instance fails its deployment, and what the service runs afterwards.

use statemachine::{Status, TaskState};

use super::replicas::LAUNCH_FAILED;
use super::survey::is_replaced_in_place;
use crate::host::View;
use crate::model::{EndCause, Instance, Recovery, Scale, Service, Spec, State, Version};
use crate::template::{Milestone, MountSource, Restart};

/// Swarm's default for `monitor`.
pub const MONITOR_MS: u64 = 5000;
/// How long a new instance may fail to answer in a deployment without a deadline.
pub(crate) const START_LIMIT_MS: u64 = 120_000;

/// Returns how long the instances of an update must stay ready, if a definition is monitored.
pub(crate) fn window_ms(view: View<'_>, spec: &Spec) -> Option<u64> {
    let own = spec.lifecycle.monitor.map(|monitor| monitor.ms);
    own.or_else(|| spec.is_compose().then_some(MONITOR_MS))
        .filter(|_| view.has_level_7() && !spec.lifecycle.step)
}

/// Returns how long an instance must be ready before others may stop for it. A first deployment endangers nothing, so
/// it waits only once it has had a failure.
pub(super) fn probation_ms(view: View<'_>, service: &Service, instance: &Instance) -> u64 {
    if service.rollout.is_none() && service.failed_update.is_none()
        || crate::planted("MonitorSkipped")
    {
        return 0;
    }
    let version = service.version_of(instance);
    let is_doubtful = service.updated_by(version).is_some()
        || service.stable.is_none() && service.last_failure.is_some();
    let window_ms = is_doubtful.then(|| window_ms(view, service.policy_of(instance))).flatten();
    window_ms.map_or(0, |window_ms| window_ms.max(version.spec.update.minimum_ready_ms))
}

/// Returns whether the unexpected end of an instance fails the running deployment.
pub(crate) fn is_fatal(
    state: &State,
    view: View<'_>,
    (service, instance): (&Service, &Instance),
    end: &Status,
) -> bool {
    let Some((rollout, target)) = service.active_rollout().zip(service.target()) else {
        return false;
    };
    let Some(window_ms) = window_ms(view, &target.spec) else { return false };
    let is_crash = match end.state {
        TaskState::Failed => matches!(EndCause::of(end), EndCause::Exited | EndCause::OutOfMemory),
        TaskState::Finished => instance.ready_at.is_none_or(|at| view.now < at.after_ms(window_ms)),
        _ => false,
    };
    let is_overdue = target.spec.update.deadline_ms.is_none()
        && view.now >= view.timeout(rollout.progress_at, START_LIMIT_MS);
    if service.is_removed || service.is_outdated(instance, target) || crate::planted("CrashIgnored")
    {
        return false;
    } else if service.stable.is_some() {
        let is_final = is_overdue || !may_await_dependency(state, service, instance);
        return service.updated_by(target).is_some()
            && (is_crash && is_final || has_failed_to_launch(end));
    }
    // Under Docker, many services restart until their database is up.
    let is_alone =
        || service.id.parent().is_some_and(|group| state.services_in(&group).nth(1).is_none());
    is_crash && (is_overdue || target.spec.lifecycle.restart == Restart::Always && is_alone())
}

/// Returns whether an instance may have exited only because its deployment has also stopped a dependency, such as a
/// database, and has waited only for the start of that dependency's process.
fn may_await_dependency(state: &State, service: &Service, instance: &Instance) -> bool {
    let spec = &service.version_of(instance).spec;
    let has_served = instance.ready_at.is_some() && spec.template.entrances().next().is_some();
    let deployment = service.rollout.and_then(|rollout| state.deployments.get(&rollout.deployment));
    let is_interrupted = |other: &Service| {
        (is_replaced_in_place(other, &other.current)
            || other.current.spec.update.maximum_surge_ppm == 0)
            && deployment.is_some_and(|own| own.actions().any(|action| action.service == other.id))
    };
    !has_served
        && spec.lifecycle.restart != Restart::Never
        && service.prerequisites().any(|(id, milestone)| {
            milestone == Milestone::Started
                && state.service(&id).is_some_and(|other| is_interrupted(other))
        })
}

fn has_failed_to_launch(status: &Status) -> bool {
    status.state == TaskState::Failed && status.reason == Some(LAUNCH_FAILED)
}

/// Returns whether a version takes over data that the stable one stops for.
fn takes_over_data(service: &Service, version: &Version) -> bool {
    let Some(stable) = service.updated_by(version) else { return false };
    let (new, old) = (&version.spec.template, &stable.spec.template);
    let mut mounts = new.containers.iter().flat_map(|container| &container.mounts);
    let has_data = !new.volumes.is_empty()
        || new
            .written_volumes()
            .any(|written| old.group_volumes().any(|volume| volume.name == written.name))
        || new.written_host_paths().next().is_some()
        || mounts.any(|mount| !mount.read_only && matches!(mount.source, MountSource::External(_)))
        || service
            .replicas()
            .any(|(_, replica)| replica.has_data && replica.created_at < version.changed_at);
    has_data
        && (is_replaced_in_place(service, version) || version.spec.update.maximum_surge_ppm == 0)
}

/// Returns whether a status update is the first sign that a new version has run on the service's data.
pub(crate) fn reaches_data(
    view: View<'_>,
    (service, instance): (&Service, &Instance),
    status: &Status,
) -> bool {
    let version = service.version_of(instance);
    // A hook can fail the launch of a program that has started.
    !service.has_newer_data
        && (!has_failed_to_launch(status)
            || version.spec.template.containers.iter().any(|own| !own.post_start.is_empty()))
        && takes_over_data(service, version)
        && window_ms(view, &version.spec).is_some()
}

/// Chooses what a service runs if its update fails now.
pub(crate) fn recovery(view: View<'_>, service: &Service) -> Option<Recovery> {
    let stable = service.updated_by(&service.current)?;
    window_ms(view, &service.current.spec)?;
    // A launch that is on its way can still start.
    let may_write = |instance: &Instance| {
        !instance.is_stopped() && takes_over_data(service, service.version_of(instance))
    };
    let may_have_written =
        service.has_newer_data || service.instances.values().any(|instance| may_write(instance));
    if may_have_written && !crate::planted("OldVersionGetsNewData") {
        return Some(Recovery::Keep);
    }
    let is_usable = stable.scale != Scale::Count(0)
        && stable.spec.needs.is_stateful() == service.current.spec.needs.is_stateful();
    is_usable.then_some(Recovery::Revert)
}

/// Describes what a service runs after its failed update.
pub(crate) fn describe_recovery(service: &Service, recovery: Recovery) -> String {
    let id = &service.id;
    let serves = |instance: &Instance| {
        instance.is_ready() && service.updated_by(service.version_of(instance)).is_none()
    };
    match recovery {
        Recovery::Revert if service.instances.values().any(|instance| serves(instance)) => {
            format!("the previous version of {id} keeps serving")
        }
        Recovery::Revert => format!("{id} returns to its previous version"),
        Recovery::Keep if service.current.spec.is_compose() => format!(
            "{id} stays on the new version, which may have changed its data: `mesolith compose rollback` starts the \
             previous one, and with `--with-data` restores the snapshot of `up --snapshot`"
        ),
        Recovery::Keep => format!(
            "{id} stays on the new version, which may have changed its data: `mesolith service rollback {id}` starts the previous one"
        ),
    }
}
