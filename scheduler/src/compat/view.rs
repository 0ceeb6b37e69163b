//! Derives the released types from the live ones.
//!
//! The stored form of a live type extends that of the released type, so decoding it drops the later fields. A later
//! variant must be replaced here first. Applying the view of an event must give the view of the next state.

use std::sync::Arc;

use scheduler_core as live;
use scheduler_core::model::{Advance, Attempt, JobName, JobSpec, Path, Spec};
use serde::Serialize;
use serde::de::DeserializeOwned;
use statemachine::{DecodeError, Time};

use super::codec::Record;
use super::event::Event;
use super::model::{self, State};
use crate::specs::{Rewrite, rewrite_event, rewrite_state};
use crate::stored::{Templates, convert};

/// Returns the view of a state.
pub fn state(state: &live::State) -> Result<State, DecodeError> {
    let mut state = state.clone();
    drop(std::mem::take(&mut state.platform));
    show_queued_indexes(&mut state);
    show_defined_counts(&mut state);
    let mut view: State = transcode(&rewrite_state(state, &Documents))?;
    view.reindex();
    Ok(view)
}

/// Returns the view of the records that have a released event.
pub fn records(records: &[live::Record]) -> Result<Vec<Record>, DecodeError> {
    let mut viewed = Vec::new();
    for live::Record { cause, principal, origin, events } in records {
        let events = events.iter().flat_map(released);
        let events = events.map(event).collect::<Result<Vec<Event>, _>>()?;
        if !events.is_empty() {
            let (cause, principal, origin) = (cause.clone(), principal.clone(), origin.clone());
            viewed.push(Record { cause, principal, origin, events });
        }
    }
    Ok(viewed)
}

/// Returns the released events that change the view as a live event does.
fn released(event: &live::Event) -> Vec<live::Event> {
    match event.clone() {
        live::Event::InstanceAdopted { service, instance } => {
            vec![live::Event::InstanceLaunched { service, instance }]
        }
        live::Event::InstanceDetached { service, instance } => vec![
            live::Event::InstanceRemoved { service, instance },
            live::Event::ReservationReleased { instance },
        ],
        live::Event::TaskSlotAdvanced { job, run, advance } => as_attempts(&job, run, &advance),
        event if Event::NAMES.contains(&event.name()) => vec![event],
        _ => Vec::new(),
    }
}

/// Undoes the steps of autoscaling, which no released event expresses.
fn show_defined_counts(state: &mut live::State) {
    let reset = |version: &mut Arc<live::model::Version>| {
        if let Some(count) = version.defined_count {
            Arc::make_mut(version).scale = live::model::Scale::Count(count);
        }
    };
    for scaled in
        state.services.clone().values().filter(|service| service.scaling.last_step.is_some())
    {
        let Some(service) = state.services.get_mut(&scaled.id).map(Arc::make_mut) else { continue };
        reset(&mut service.current);
        for at in scaled.versions.keys() {
            service.versions.get_mut(at).into_iter().for_each(reset);
        }
    }
    for id in state.deployments.clone().keys() {
        let Some(deployment) = state.deployments.get_mut(id).map(Arc::make_mut) else { continue };
        let actions = Arc::make_mut(&mut deployment.steps).iter_mut().flatten();
        actions.filter_map(|action| action.previous.as_mut()).for_each(reset);
    }
}

/// Adds the indexes that are queued in task slots to the retries, where they are once a slot has returned them.
fn show_queued_indexes(state: &mut live::State) {
    for job in state.jobs.clone().values() {
        let running =
            job.started().flat_map(|run| run.running.values().map(move |it| (run.number, it)));
        for (number, attempt) in running {
            let Some(slot) = attempt.open_slot() else { continue };
            let job = state.jobs.get_mut(&job.name).map(Arc::make_mut);
            let Some(run) = job.and_then(|it| it.active.get_mut(&number)) else { continue };
            let unstarted =
                |it: &u32| ((Time(0), *it), Attempt::unstarted(&attempt.task, attempt.agent, *it));
            Arc::make_mut(run).retries.extend(slot.queued.iter().map(unstarted));
        }
    }
}

/// Returns the launches and ends that have the effect of a task slot's progress.
fn as_attempts(job: &JobName, run: u64, advance: &Advance) -> Vec<live::Event> {
    let launched = |attempt| live::Event::AttemptLaunched {
        job: job.clone(),
        run,
        attempt,
        grounds: Vec::new(),
    };
    let ended =
        |index, task, end| live::Event::AttemptEnded { job: job.clone(), run, index, task, end };
    let mut events = Vec::new();
    for (finished, next) in advance.succeeded().zip(&advance.started) {
        events.push(ended(finished, advance.task.clone(), advance.success()));
        events.push(launched(advance.attempt(*next)));
    }
    for index in &advance.queued {
        let mut attempt = Attempt::unstarted(&advance.task, advance.agent, *index);
        let (task, end) = (attempt.task.clone(), attempt.end.take());
        events.push(launched(attempt));
        events.extend(end.map(|end| ended(*index, task, end)));
    }
    events
}

/// Converts released records back, without the fields that they lack.
pub fn live_records(records: &[Record]) -> Vec<live::Record> {
    let record = |Record { cause, principal, origin, events }: &Record| live::Record {
        cause: cause.clone(),
        principal: principal.clone(),
        origin: origin.clone(),
        events: events.iter().filter_map(|it| transcode(it).ok()).collect(),
    };
    let mut converted: Vec<live::Record> = records.iter().map(record).collect();
    convert(&mut converted);
    converted
}

/// Returns a definition that masters of release 0.2.0 store and run alike, or `None` if that release lacks one of its
/// settings.
pub fn service_for_level_4(id: &Path, spec: &Arc<Spec>) -> Option<Arc<Spec>> {
    if !spec.template.containers.iter().all(has_released_checks) {
        return None;
    }
    let documented = Documents.service(id, spec).map_or_else(|| spec.clone(), Arc::new);
    let stored = transcode(&transcode::<model::Spec>(&documented).ok()?).ok()?;
    (Templates.service(id, &stored)? == *documented).then_some(documented)
}

/// Returns whether release 0.2.0 runs all checks of a container: one of each kind, and readiness only over plain HTTP.
fn has_released_checks(container: &live::template::Container) -> bool {
    let (health, readiness) = (&container.health_checks, &container.readiness_checks);
    health.len().max(readiness.len()) <= 1
        && readiness.iter().all(|it| !it.tls && !it.preserves_response)
}

/// Like [`service_for_level_4`], for a job.
pub fn job_for_level_4(name: &str, spec: &Arc<JobSpec>) -> Option<Arc<JobSpec>> {
    let documented = Documents.job(name, spec).map_or_else(|| spec.clone(), Arc::new);
    let stored = transcode(&transcode::<model::JobSpec>(&documented).ok()?).ok()?;
    (Templates.job(name, &stored)? == *documented).then_some(documented)
}

fn event(mut event: live::Event) -> Result<Event, DecodeError> {
    rewrite_event(&mut event, &Documents);
    transcode(&event)
}

/// Adds the documents from which release 0.2.0 renders tasks. It describes the task of a job as an app.
struct Documents;

impl Rewrite for Documents {
    fn service(&self, id: &Path, spec: &Spec) -> Option<Spec> {
        (spec.definition.is_empty() && !spec.template.is_empty()).then(|| Spec {
            definition: marathon::document(id, spec).to_string().into(),
            ..spec.clone()
        })
    }

    fn job(&self, name: &str, spec: &JobSpec) -> Option<JobSpec> {
        let app = self.service(&"job".parse().ok()?, &spec.task);
        (!spec.task.template.is_empty()).then(|| JobSpec {
            task: app.map_or_else(|| spec.task.clone(), Arc::new),
            definition: chronos::document(name, spec).to_string().into(),
            ..spec.clone()
        })
    }
}

fn transcode<T: DeserializeOwned>(value: &impl Serialize) -> Result<T, DecodeError> {
    let malformed = |cause: &dyn std::fmt::Display| {
        DecodeError::Malformed(format!("cannot convert the scheduler's data: {cause}"))
    };
    let mut bytes = Vec::new();
    rmp_serde::encode::write_named(&mut bytes, value).map_err(|error| malformed(&error))?;
    statemachine::decode_value(&mut &bytes[..]).map_err(|error| malformed(&error))
}
