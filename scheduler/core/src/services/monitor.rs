//! Decides when the crash or the server errors of a new instance fail its deployment, and what the service runs afterwards.

use std::sync::Arc;

use statemachine::{Status, TaskState, Time};

use super::handover::{has_shareable_data, is_heir, shares_data};
use super::replicas::LAUNCH_FAILED;
use super::responses::{Doubt, is_observable, new_requests};
use super::sidecars::has_sidecars;
use super::survey::is_replaced_in_place;
use crate::event::Event;
use crate::host::View;
use crate::members::peers;
use crate::model::{
    ActionKind, EndCause, FailedUpdate, Instance, Phase, Recovery, Rollout, Scale, Service, Spec,
    State, Version,
};
use crate::template::{Milestone, Restart, Template};

/// Swarm's default for `monitor`.
pub const MONITOR_MS: u64 = 5000;
/// How long a new instance may fail to answer in a deployment without a deadline.
pub(crate) const START_LIMIT_MS: u64 = 120_000;
/// How long a database may still reject clients after its health check or its port has made it ready.
const WARM_UP_MS: u64 = 10_000;

/// Returns how long new instances must stay ready, if a definition is monitored.
pub(crate) fn window_ms(spec: &Spec) -> Option<u64> {
    let own = spec.lifecycle.monitor.map(|monitor| monitor.ms);
    own.or_else(|| spec.is_compose().then_some(MONITOR_MS)).filter(|_| !spec.lifecycle.step)
}

/// Returns whether the instances of a version must prove themselves: those of an update, of a new service, and all that a release launches.
pub(super) fn is_on_trial(state: &State, service: &Service, version: &Version) -> bool {
    service.stable.is_none()
        || service.updated_by(version).is_some()
        || service.target == Some(version.at)
            && service
                .active_rollout()
                .is_some_and(|rollout| state.is_release_stage(&service.id, rollout.deployment))
}

/// Returns how long an instance must be ready before its rollout can finish, and others may stop for it.
pub(super) fn probation_ms(state: &State, service: &Service, instance: &Instance) -> u64 {
    if service.rollout.is_none() && service.failed_update.is_none()
        || crate::planted("MonitorSkipped")
    {
        return 0;
    }
    let version = service.version_of(instance);
    let window_ms =
        window_ms(service.policy_of(instance)).filter(|_| is_on_trial(state, service, version));
    window_ms.map_or(0, |window_ms| window_ms.max(version.spec.update.minimum_ready_ms))
}

/// Returns the finished update of a member while its deployment has yet to finish that of another one.
fn rollout_of_set<'a>(state: &State, service: &'a Service) -> Option<&'a Rollout> {
    let own = service.rollout.as_ref().filter(|own| own.phase == Phase::Done)?;
    let mut actions = state.deployments.get(&own.deployment)?.actions();
    actions.find(|action| action.service == service.id && action.kind == ActionKind::Restart)?;
    let mut others = peers(state, service).filter_map(|other| other.rollout);
    others.any(|it| it.deployment == own.deployment && it.phase != Phase::Done).then_some(own)
}

/// Returns whether the unexpected end of an instance fails the running deployment.
pub(crate) fn is_fatal(
    state: &State,
    view: View<'_>,
    (service, instance): (&Service, &Instance),
    end: &Status,
) -> bool {
    let rollout = service.active_rollout().or_else(|| rollout_of_set(state, service));
    let Some((rollout, target)) = rollout.zip(service.target()) else {
        return false;
    };
    // Instances that wait for their dependants to stop first cannot fail the rollout of a stop.
    let Some(window_ms) = window_ms(&target.spec).filter(|_| !target.runs_nothing()) else {
        return false;
    };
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
    } else if rollout.phase == Phase::Done {
        return is_crash;
    } else if service.updated_by(target).is_some() || is_heir(state, service) {
        let is_final = is_overdue || !may_await_dependency(state, service, instance);
        return is_crash && is_final || has_failed_to_launch(end);
    }
    // Under Docker, many services restart until their database is up, and a task is retried until it succeeds.
    let is_server = target.spec.lifecycle.restart == Restart::Always
        || target.spec.template.entrances().next().is_some();
    is_crash
        && is_on_trial(state, service, service.version_of(instance))
        && (is_overdue || is_server && !may_await_sibling(state, service, instance))
}

/// Returns whether a deployment compares the responses of a service with those of its previous version.
pub(crate) fn is_compared(state: &State, service: &Service) -> bool {
    let version = &service.current;
    service.rollout.is_some()
        && !service.is_removed
        && !version.runs_nothing()
        && !version.spec.template.routes.is_empty()
        && window_ms(&version.spec).is_some_and(|window_ms| window_ms > 0)
        && (service.updated_by(version).is_some() || is_heir(state, service))
        // A sidecar may be what responds, and may wait for the instance.
        && !has_sidecars(state, &service.id)
}

/// Returns why an instance does not count as healthy, whatever its checks say.
pub(crate) fn doubt<'a>(
    state: &State,
    view: View<'_>,
    service: &'a Service,
    instance: &Instance,
) -> Option<Doubt<'a>> {
    let (trial, task) = (service.trial.as_ref()?, &instance.tasks.first()?.id);
    if crate::planted("ServerErrorsIgnored") {
        return None;
    } else if service.is_outdated(instance, &service.current) {
        // The instance of a superseded update is no longer probed, and is about to stop.
        return service.rollout.and(trial.errors_of(task)).map(Doubt::Errors);
    } else if service.rollout.is_none() {
        let own = trial.errors_of(task).map(Doubt::Errors);
        return service.recovery().and(own.or_else(|| service.route_errors().map(Doubt::Route)));
    } else if !is_compared(state, service) || !is_observable(view, service, instance) {
        return None;
    }
    let requests = new_requests(service, instance);
    let is_requested = |route: &&String| requests.iter().any(|request| request.route == **route);
    let awaited = || {
        let mut routes = trial.served.iter().filter(is_requested);
        routes.find(|route| trial.response_of(task, route).is_none())
    };
    // The errors of a route that is no longer requested would never end.
    let errors = trial.errors_among(task, |route| is_requested(&route));
    errors.map(Doubt::Errors).or_else(|| awaited().map(|route| Doubt::Awaited(route)))
}

/// Returns whether an instance must not become ready. A failed version that stays serves what it can.
pub(crate) fn withholds_traffic(
    state: &State,
    view: View<'_>,
    service: &Service,
    instance: &Instance,
) -> bool {
    service.recovery() != Some(Recovery::Keep) && doubt(state, view, service, instance).is_some()
}

/// Returns since when an instance has had errors that the previous version does not have, and their description.
pub(crate) fn server_errors(
    state: &State,
    view: View<'_>,
    service: &Service,
    instance: &Instance,
) -> Option<(Time, String)> {
    let found @ Doubt::Errors(errors) = doubt(state, view, service, instance)? else { return None };
    Some((errors.since, found.describe()))
}

/// Returns whether another service of the group may not have been up when an instance started.
fn may_await_sibling(state: &State, service: &Service, instance: &Instance) -> bool {
    let may_be_starting = |other: &&Arc<Service>| {
        let spec = &other.current.spec;
        let is_checked =
            spec.template.has_own_checks() || spec.template.entrances().next().is_some();
        let start_ms = if is_checked { WARM_UP_MS } else { START_LIMIT_MS };
        let is_awaited = || service.prerequisites().any(|(id, _)| id == other.id);
        let mut running = other.instances.values().filter(|own| !own.is_stopped());
        other.rollout.is_some_and(|rollout| {
            rollout.phase != Phase::Done || other.exits.is_some() && !is_awaited()
        }) || running
            .any(|own| own.ready_at.is_none_or(|at| at.after_ms(start_ms) > instance.launched_at))
    };
    let siblings = service.id.parent().into_iter().flat_map(|group| state.project_services(&group));
    siblings.filter(may_be_starting).any(|other| other.id != service.id)
}

/// Returns whether an instance may have exited only because its deployment has also stopped or created a dependency, such as a
/// database, and has waited only for the start of that dependency's process.
fn may_await_dependency(state: &State, service: &Service, instance: &Instance) -> bool {
    let spec = &service.version_of(instance).spec;
    let has_served = instance.ready_at.is_some() && spec.template.entrances().next().is_some();
    let deployment = service.rollout.and_then(|rollout| state.deployments.get(&rollout.deployment));
    let is_interrupted = |other: &Service| {
        let action =
            deployment.and_then(|own| own.actions().find(|action| action.service == other.id));
        action.is_some_and(|action| {
            action.kind == ActionKind::Start
                || is_replaced_in_place(other, &other.current)
                || other.current.spec.update.maximum_surge_ppm == 0
        })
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

/// Returns whether a template has a volume or a host path to write to.
pub(crate) fn writes_data(template: &Template) -> bool {
    has_own_storage(template) || template.written_volumes().next().is_some()
}

/// Like [`writes_data`], without group volumes.
fn has_own_storage(template: &Template) -> bool {
    !template.volumes.is_empty()
        || template.written_host_paths().next().is_some()
        || template.writes_docker_volume()
}

/// Returns whether a version takes over data that the stable one stops for.
fn takes_over_data(service: &Service, version: &Version) -> bool {
    let Some(stable) = service.updated_by(version) else { return false };
    let (new, old) = (&version.spec.template, &stable.spec.template);
    let has_data = has_own_storage(new)
        || new
            .written_volumes()
            .any(|written| old.group_volumes().any(|volume| volume.name == written.name))
        || service
            .replicas()
            .any(|(_, replica)| replica.has_data && replica.created_at < version.changed_at);
    has_data
        && (is_replaced_in_place(service, version) || version.spec.update.maximum_surge_ppm == 0)
}

/// Returns whether a status update shows that a new version has run on the service's data, which none is known to have changed.
pub(crate) fn reaches_data(service: &Service, instance: &Instance, status: &Status) -> bool {
    let version = service.version_of(instance);
    // A hook can fail the launch of a program that has started.
    !service.has_newer_data
        && (!has_failed_to_launch(status)
            || version.spec.template.containers.iter().any(|own| !own.post_start.is_empty()))
        && takes_over_data(service, version)
        && window_ms(&version.spec).is_some()
}

/// Returns whether something else may have changed a service's data since its stable version ran: a migration step, a job, or
/// anything at all while it was stopped. That is older than the start of a new instance, so its agent cannot see it.
pub(crate) fn may_have_unseen_writes(state: &State, service: &Service) -> bool {
    let (stable, spec) = (service.stable.unwrap_or_default(), &service.current.spec);
    let is_new_writer = |at: Time, other: &Spec| at > stable && shares_data(spec, other);
    let mut others = service.id.parent().into_iter().flat_map(|id| state.all_project_services(&id));
    service.versions.range(stable..).any(|(_, version)| version.runs_nothing())
        || others.any(|it| it.id != service.id && is_new_writer(it.current.at, &it.current.spec))
        // A job of any project can mount a volume or a host path, but no anonymous volume.
        || has_shareable_data(&spec.template)
            && state.jobs.values().any(|job| is_new_writer(job.defined_at, &job.spec.task))
}

/// Returns the only instance that runs a new version on the data, if it has never served and was last seen to have changed
/// nothing. Its exit confirms that before the stable version starts.
fn idle_data_user(service: &Service) -> Option<&Instance> {
    let mut users = service.data_users();
    let (task, is_unchanged) = users.next()?;
    let instance = service.instance_with(task)?;
    (is_unchanged && users.next().is_none() && instance.ready_at.is_none()).then_some(&**instance)
}

/// Chooses what a service runs if its update fails now.
pub(crate) fn recovery(service: &Service) -> Option<Recovery> {
    let stable = service.stable_version()?;
    window_ms(&service.current.spec)?;
    let is_update = service.updated_by(&service.current).is_some();
    // A return to the stable definition can fail before it has replaced the instances of the update that it superseded.
    let is_superseded = |instance: &Instance| {
        instance.version > stable.at
            && instance.stopping.is_none()
            && !instance.is_stopped()
            && service.updated_by(service.version_of(instance)).is_some()
    };
    if !is_update && !service.instances.values().any(|instance| is_superseded(instance)) {
        return None;
    }
    // A launch that is on its way can still start.
    let idle = idle_data_user(service);
    let may_write = |instance: &Instance| {
        !instance.is_stopped()
            && takes_over_data(service, service.version_of(instance))
            && idle.is_none_or(|idle| idle.id != instance.id)
    };
    let may_have_written = service.has_newer_data
        || idle.is_none() && service.data_users().next().is_some()
        || service.instances.values().any(|instance| may_write(instance));
    if may_have_written && !crate::planted("OldVersionGetsNewData") {
        return is_update.then_some(Recovery::Keep);
    }
    let is_usable = stable.scale != Scale::Count(0)
        && stable.spec.needs.is_stateful() == service.current.spec.needs.is_stateful();
    is_usable.then_some(Recovery::Revert)
}

/// Returns the events that mark the current version of a service as failed, which starts its recovery.
pub(crate) fn mark_failed(service: &Service, cause: Arc<str>) -> Vec<Event> {
    let recovery = recovery(service);
    let failure = Some(Arc::new(FailedUpdate { version: service.current.at, cause, recovery }));
    let mut events = vec![Event::UpdateFailureChanged { service: service.id.clone(), failure }];
    // The delay of the failed version must not hold back replacements that run the stable one.
    if service.backoff.is_some() && service.stable.is_some() && recovery != Some(Recovery::Keep) {
        events.push(Event::BackoffChanged { service: service.id.clone(), backoff: None });
    }
    events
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
