//! The routes that read and change jobs.

use std::sync::Arc;

use routes::types::{DefineJobs, Jobs};
use scheduler_admission::definition::JobDefinition;
use scheduler_admission::{Body, Context, Error, Intent, Reader, Source};
use scheduler_core::jobs::Command;
use scheduler_core::model::{JobName, JobSpec};
use serde_json::Value;

use super::Route;
use crate::views::jobs::{detail, summary};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::query(routes::JOBS, |context, request, _| {
            let prefix = request.parameters("prefix").last().unwrap_or_default();
            let selected: Vec<_> =
                context.jobs().filter(|it| it.name.starts_with(prefix)).collect();
            let detailed = if request.flag("details", false)? { &selected[..] } else { &[] };
            let details = detailed.iter().map(|job| detail(context, job, false)).collect();
            Ok(Jobs { jobs: selected.iter().map(|job| summary(job)).collect(), details })
        }),
        Route::query(routes::JOB, |context, request, name| {
            Ok(detail(context, context.job(name)?, request.flag("brief", false)?))
        }),
        Route::change(routes::DEFINE_JOBS, |reader, request, _, body| {
            Ok(define(reader, &request.body, body))
        }),
        Route::action(routes::CHRONOS_JOBS, |reader, request, _| {
            Ok(changes(chronos::api::definitions(reader, &request.body)))
        }),
        Route::action(routes::STOP_JOB, |reader, _, name| {
            Ok(Intent::jobs(
                Command::Stop(reader.context.job(name)?.name.clone()),
                204,
                Body::Empty,
            ))
        }),
        Route::action(routes::SUSPEND_JOB, |reader, _, name| {
            set_suspended(reader.context, name, true)
        }),
        Route::action(routes::RESUME_JOB, |reader, _, name| {
            set_suspended(reader.context, name, false)
        }),
        Route::action(routes::DELETE_JOB, |reader, _, name| delete(reader.context, name)),
    ]
}

fn changes(command: Command) -> Intent {
    Intent::jobs(command, 200, Body::Jobs)
}

fn define(reader: &mut Reader<'_>, given: &Value, body: DefineJobs) -> Intent {
    changes(Command::Change { defined: read_all(reader, given, body.jobs), deleted: Vec::new() })
}

/// Reads the list `jobs` of a request.
pub(super) fn read_all(
    reader: &mut Reader<'_>,
    given: &Value,
    jobs: Vec<JobDefinition>,
) -> Vec<(JobName, Arc<JobSpec>)> {
    let mut defined = Vec::new();
    for (index, definition) in jobs.into_iter().enumerate() {
        if reader.is_exhausted() {
            break;
        }
        defined.extend(read(reader, definition, &given["jobs"][index], &format!("/jobs({index})")));
    }
    defined
}

/// Reads one definition, which the request has as `given` at `path`.
pub(super) fn read(
    reader: &mut Reader<'_>,
    mut definition: JobDefinition,
    given: &Value,
    path: &str,
) -> Option<(JobName, Arc<JobSpec>)> {
    if given["template"]["network"].is_null() {
        let current = reader.context.state.job(&definition.name).map(|it| &*it.spec.task);
        reader.context.apply_default_network(&mut definition.template, current);
    }
    let locate = |field: &str| format!("{path}/{field}");
    reader.job(definition, Source { document: Vec::new(), locate: &locate })
}

fn set_suspended(context: Context<'_>, name: &str, is_suspended: bool) -> Result<Intent, Error> {
    let job = context.job(name)?;
    let spec = Arc::new(JobSpec { is_suspended, ..JobSpec::clone(&job.spec) });
    Ok(changes(Command::Change { defined: vec![(job.name.clone(), spec)], deleted: Vec::new() }))
}

fn delete(context: Context<'_>, name: &str) -> Result<Intent, Error> {
    let job = context.job(name)?.name.clone();
    if let Some(child) = context.state.children_of(&job).next() {
        let cause = format!("Job '{child}' runs after '{job}'; change or remove it first");
        return Err(Error::Conflict(cause));
    }
    Ok(changes(Command::Change { defined: Vec::new(), deleted: vec![job] }))
}
