//! Derives from the events of a change what it does to services and jobs.

use super::exits::has_stopped;
use super::monitor::{window_ms, writes_data};
use super::survey::is_replaced_in_place;
use crate::event::Event;
use crate::model::operations::{Effect, Fallback, Transition};
use crate::model::{Action, ActionKind, Path, Scale, Service, State, Workload, project_of_job};

/// Lists the consequences of `events`, which lead from `state` to `after`.
pub fn effects(state: &State, after: &State, events: &[Event]) -> Vec<Effect> {
    let (mut effects, mut projects) = (Vec::new(), Vec::<Path>::new());
    for event in events {
        match event {
            Event::DeploymentStarted { steps, rollback_of, .. } => {
                for action in steps.iter().flatten() {
                    let (id, is_rollback) = (action.service.clone(), rollback_of.is_some());
                    effects.push(match after.service(&id) {
                        None => Effect::Removed(Workload::Service(id)),
                        Some(new) => {
                            Effect::Service(id, transition(state, new, action, is_rollback))
                        }
                    });
                }
            }
            Event::ServiceDeleted { service, .. } => projects.extend(service.parent()),
            Event::JobDeleted { job } => {
                effects.push(Effect::Removed(Workload::Job(job.clone())));
                projects.extend(project_of_job(job));
            }
            Event::RunEnded { job, run, .. } | Event::RunStopped { job, run, .. } => {
                let has_started = matches!(event, Event::RunStopped { .. });
                effects.push(Effect::RunCancelled { job: job.clone(), run: *run, has_started });
            }
            _ => {}
        }
    }
    let loses_releases = projects.iter().any(|project| {
        state.projects.contains_key(project)
            && after.project_services(project).next().is_none()
            && after.project_jobs(project).next().is_none()
    });
    effects.extend(loses_releases.then_some(Effect::ReleasesDeleted));
    effects
}

/// Compares definitions where it can, because a crashing service has instances only now and then.
fn transition(state: &State, service: &Service, action: &Action, is_rollback: bool) -> Transition {
    let (new, earlier) = (&service.current, state.service(&action.service));
    if new.spec.lifecycle.step && !new.runs_nothing() {
        return if is_rollback { Transition::Redefined } else { Transition::Run };
    }
    let Some(earlier) = earlier else { return Transition::Created };
    let old = &earlier.current;
    let is_replaced = old.spec.fingerprint != new.spec.fingerprint
        || old.restarted_at != new.restarted_at
        || action.kind == ActionKind::Restart;
    match (old.runs_nothing(), new.runs_nothing()) {
        (true, true) => Transition::Redefined,
        (false, true) => Transition::Stopped,
        (true, false) => Transition::Started,
        _ if has_stopped(earlier) && earlier.instances.values().all(|it| it.is_stopped()) => {
            Transition::Started
        }
        _ if is_replaced => replacement(service, old.scale, is_rollback),
        _ if old.scale != new.scale => match new.scale {
            Scale::Count(count) => Transition::Scaled(count),
            Scale::PerAgent => Transition::ScaledPerAgent,
        },
        _ => Transition::Redefined,
    }
}

fn replacement(service: &Service, earlier: Scale, is_rollback: bool) -> Transition {
    let (version, spec) = (&service.current, &service.current.spec);
    let count = match (earlier, version.scale) {
        (Scale::Count(before), Scale::Count(after)) => before.min(after) as usize,
        _ => service.instances.len().max(1),
    };
    let in_place = is_replaced_in_place(service, version);
    let (floor, _) = match spec.lifecycle.rollback.filter(|_| is_rollback) {
        Some(pace) => pace.limits(count, in_place),
        None => spec.update.limits(count, in_place),
    };
    if floor > 0 {
        return if floor < count { Transition::Reduced } else { Transition::Rolling };
    }
    Transition::Offline(if window_ms(spec).is_none() {
        if spec.update.rolls_back { Fallback::EarlierVersion } else { Fallback::Nothing }
    } else if writes_data(&spec.template) || service.has_anonymous_data() {
        Fallback::UnlessWritten
    } else if service.updated_by(version).is_some() {
        Fallback::EarlierVersion
    } else {
        Fallback::Nothing
    })
}
