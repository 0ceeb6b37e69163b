//! Derives from the events of a change what it does to services and jobs.

use super::exits::has_stopped;
use super::monitor::{window_ms, writes_data};
use super::survey::is_replaced_in_place;
use crate::event::Event;
use crate::model::impact::{Fallback, Impact, Transition};
use crate::model::{Action, ActionKind, Path, Scale, Service, State, project_of_job};

/// Lists the consequences of `events`, which lead from `state` to `after`.
pub fn impacts(state: &State, after: &State, events: &[Event]) -> Vec<Impact> {
    let (mut impacts, mut projects) = (Vec::new(), Vec::<Path>::new());
    for event in events {
        match event {
            Event::DeploymentStarted { steps, rollback_of, .. } => {
                for action in steps.iter().flatten() {
                    let transition = transition(state, after, action, rollback_of.is_some());
                    impacts.push(Impact::Service(action.service.clone(), transition));
                }
            }
            Event::ServiceDeleted { service, .. } => projects.extend(service.parent()),
            Event::JobDeleted { job } => {
                impacts.push(Impact::JobRemoved(job.clone()));
                projects.extend(project_of_job(job));
            }
            Event::RunEnded { job, run, .. } | Event::RunStopped { job, run, .. } => {
                let has_started = matches!(event, Event::RunStopped { .. });
                impacts.push(Impact::RunCancelled { job: job.clone(), run: *run, has_started });
            }
            _ => {}
        }
    }
    projects.sort();
    projects.dedup();
    projects.retain(|project| {
        state.projects.contains_key(project)
            && after.project_services(project).next().is_none()
            && after.project_jobs(project).next().is_none()
    });
    impacts.extend(projects.into_iter().map(Impact::ReleasesDeleted));
    impacts
}

/// Compares definitions where it can, because a crashing service has instances only now and then.
fn transition(state: &State, after: &State, action: &Action, is_rollback: bool) -> Transition {
    let Some(service) = after.service(&action.service) else { return Transition::Removed };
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
        _ if old.scale != new.scale => Transition::Scaled(new.scale),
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
