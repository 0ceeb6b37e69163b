//! The routes that start, stop and read the runs of jobs.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use routes::types::{FailedIndexes, StartRun, SubmitRun};
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request};
use scheduler_core::jobs::Command;
use scheduler_core::model::{Job, Parameters, Run};

use super::Route;
use crate::views::runs;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::query(routes::RUNS, |context, request, name| {
            Ok(runs::list(context, context.job(name)?, number(request, "after")?.unwrap_or(0)))
        }),
        Route::query(routes::ATTEMPTS, |context, request, id| {
            let (job, run) = find(context, id)?;
            let indexes = match number(request, "index")? {
                Some(index) => index..=index,
                None => number(request, "from")?.unwrap_or(0)..=u32::MAX,
            };
            Ok(runs::attempts(context, (job, &run), indexes, request.flag("failed", false)?))
        }),
        Route::get(routes::FAILED_INDEXES, |context, id| {
            let indexes = find(context, id)?.1.failed_indexes();
            Ok(FailedIndexes { count: indexes.len(), indexes: indexes.to_string() })
        }),
        Route::query(routes::RUN, |context, request, id| {
            let (job, run) = find(context, id)?;
            Ok(runs::detail(context, job, &run, request.flag("brief", false)?))
        }),
        Route::change(routes::START_RUN, |reader, request, name, body: StartRun| {
            Intent::start(reader.context, request, name, parameters(body.parameters)).map(started)
        }),
        Route::change(routes::SUBMIT_RUN, submit),
        Route::action(routes::REPEAT_RUN, |reader, request, id| {
            let (job, run) = find(reader.context, id)?;
            let uses_latest = request.flag("latest", false)?;
            Ok(started(Command::Repeat { job: job.name.clone(), run: run.number, uses_latest }))
        }),
        Route::action(routes::SCALE_RUN, |reader, request, id| {
            let (job, run) = find(reader.context, id)?;
            let parallelism =
                number(request, "parallelism")?.unwrap_or(job.spec_of(&run).parallelism);
            let command = Command::ScaleRun { job: job.name.clone(), run: run.number, parallelism };
            Ok(Intent::jobs(command, 204, Body::Empty))
        }),
        Route::action(routes::STOP_RUN, |reader, _, id| {
            let (job, run) = find(reader.context, id)?;
            Ok(Intent::jobs(
                Command::StopRun { job: job.name.clone(), run: run.number },
                204,
                Body::Empty,
            ))
        }),
    ]
}

fn started(command: Command) -> Intent {
    Intent::jobs(command, 200, Body::Run)
}

fn parameters(given: BTreeMap<String, String>) -> Parameters {
    given.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

fn submit(
    reader: &mut Reader<'_>,
    request: &Request,
    _: &str,
    body: SubmitRun,
) -> Result<Intent, Error> {
    let read = super::jobs::read(reader, body.job, &request.body["job"], "/job");
    // The reader's own error takes precedence.
    let (job, spec) = read.ok_or_else(|| Error::invalid("/job", "is invalid"))?;
    Ok(started(Command::Submit { job, spec, parameters: parameters(body.parameters) }))
}

/// Finds a visible run by an id such as `backup/7`.
fn find<'a>(context: Context<'a>, id: &str) -> Result<(&'a Job, Arc<Run>), Error> {
    let parsed = id.split_once('/').and_then(|(name, it)| Some((name, it.parse::<u64>().ok()?)));
    let (name, number) =
        parsed.ok_or_else(|| Error::NotFound("A run is named JOB/NUMBER".into()))?;
    let job = context.job(name)?;
    let is_pruned = (1..=job.totals.runs).contains(&number);
    let cause = if is_pruned { "is no longer retained" } else { "does not exist" };
    let run = job.run(number);
    Ok((job, run.ok_or_else(|| Error::NotFound(format!("Run {number} of job '{name}' {cause}")))?))
}

fn number<T: FromStr>(request: &Request, name: &str) -> Result<Option<T>, Error> {
    let invalid = |_| Error::BadRequest(format!("Invalid parameter '{name}': expected a number"));
    request.parameters(name).last().map(|it| it.parse().map_err(invalid)).transpose()
}
