//! Converts a request to a command, authorizes it, and decides it or only predicts it.

use std::sync::Arc;

use marathon::api::{authorize_definition, authorize_use};
use marathon::json::Fields;
use marathon::{Context, Error, Report};
use scheduler_core::Event;
use scheduler_core::jobs::{Calendar, Command, decide, parse_interval};
use scheduler_core::model::{Job, JobName, JobSpec, Trigger, Workload};
use scheduler_core::placement::{Demand, simulate};
use scheduler_core::preemption::{is_withheld, select};
use serde_json::{Value, json};

use super::{Request, Response, Transaction, find, segments, unknown_route};
use crate::definition::{document, read};
use crate::views::next_runs;

const ARGUMENTS_BYTES_MAX: usize = 16 << 10;
/// The number of jobs, and of tasks per job, for which a dry run predicts the placement.
const FORECASTS_MAX: usize = 100;

/// Responds to a request that is not a GET.
pub fn write(transaction: &mut dyn Transaction, request: &Request) -> Response {
    execute(transaction, request).unwrap_or_else(|error| Response::error(request, &error))
}

fn execute(transaction: &mut dyn Transaction, request: &Request) -> Result<Response, Error> {
    let (context, mut report) = (transaction.context(), Report::default());
    let command = convert(context, request, &mut report);
    report.check()?;
    let Some(command) = command? else { return Ok(unknown_route()) };
    authorize(context, &command)?;
    let events = decide(context.state, context.view.now, &command)?;
    let is_dry_run = request.flag("dryRun", false)?;
    let response = match (&command, segments(request).first()) {
        (Command::Change { defined, .. }, first) if is_dry_run || first == Some(&"mesolith") => {
            let jobs = defined.iter().enumerate().map(|(position, it)| {
                change(context, it, &events, is_dry_run && position < FORECASTS_MAX)
            });
            Response::json(
                &json!({"jobs": jobs.collect::<Value>(), "ignoredFields": report.ignored}),
            )
        }
        (Command::Start { job, .. }, Some(&"mesolith")) => {
            Response::json(&json!({"run": find(context, job)?.totals.runs + 1}))
        }
        (Command::MarkSuccessful(job), _) => {
            Response::json(&format!("Marked job {job} as successful").into())
        }
        _ => Response::no_content(),
    };
    if !is_dry_run {
        transaction.decide(&command)?;
    }
    Ok(response)
}

/// Returns `None` for an unknown route.
fn convert(
    context: Context<'_>,
    request: &Request,
    report: &mut Report,
) -> Result<Option<Command>, Error> {
    let name = |name: &str| find(context, name).map(|it| it.name.clone());
    let mut define = |documents: &[Value], is_list: bool, deleted| {
        let path = |index| if is_list { format!("({index})") } else { String::new() };
        let defined = documents
            .iter()
            .enumerate()
            .filter_map(|(index, it)| read(context, it, &path(index), report));
        Command::Change { defined: defined.collect(), deleted }
    };
    Ok(Some(match (request.method.as_str(), &segments(request)[..], &request.body) {
        ("PUT", ["mesolith", "jobs"], Value::Array(all)) => define(all, true, Vec::new()),
        ("POST" | "PUT", ["iso8601"], one) => {
            define(&[with_start(context, one)], false, Vec::new())
        }
        ("POST" | "PUT", ["dependency"] | ["mesolith", "jobs"], one) => {
            define(std::slice::from_ref(one), false, Vec::new())
        }
        ("POST", ["mesolith", "jobs", job, action @ ("suspend" | "resume")], _) => {
            let mut document = document(&find(context, job)?.spec);
            document.set("disabled", *action == "suspend");
            define(&[document], false, Vec::new())
        }
        ("DELETE", ["job", job], _) => {
            define(&heirs(context, find(context, job)?), false, vec![name(job)?])
        }
        ("DELETE", ["mesolith", "jobs", job], _) => {
            let job = name(job)?;
            if let Some(child) = context.state.children_of(&job).next() {
                return Err(Error::Conflict(format!(
                    "Job '{child}' runs after '{job}'; change or remove it first"
                )));
            }
            define(&[], false, vec![job])
        }
        ("PUT", ["job", job], _) | ("POST", ["mesolith", "jobs", job, "start"], _) => {
            Command::Start { job: name(job)?, arguments: arguments(request)? }
        }
        ("PUT", ["job", "success", job], _) => Command::MarkSuccessful(name(job)?),
        ("DELETE", ["task", "kill", job], _) | ("POST", ["mesolith", "jobs", job, "stop"], _) => {
            Command::Stop(name(job)?)
        }
        _ => return Ok(None),
    }))
}

/// As in Chronos, a new job without a schedule runs now, and so does an exhausted one whose schedule has no start.
fn with_start(context: Context<'_>, given: &Value) -> Value {
    let (mut job, earlier) = (given.clone(), context.state.job(given["name"].text()));
    let is_manual = earlier.is_some_and(|it| it.spec.trigger == Trigger::Manual);
    let schedule = match given["schedule"].text() {
        "" if given["parents"].items().is_empty() && !is_manual => "R1//PT24H",
        schedule => schedule,
    };
    if earlier.is_some_and(|it| it.next.is_none() && !it.spec.is_suspended)
        && let Some((count, period)) = schedule.split_once("//")
    {
        let zone = given["scheduleTimeZone"].as_str().filter(|it| !it.is_empty());
        let calendar =
            parse_interval(schedule, zone, context.view.now).and_then(|it| Calendar::new(&it));
        let start = calendar.map(|it| it.format(context.view.now)).unwrap_or_default();
        job.set("schedule", format!("{count}/{start}/{period}"));
    } else if !schedule.is_empty() {
        job.set("schedule", schedule);
    }
    job
}

fn arguments(request: &Request) -> Result<Option<Arc<str>>, Error> {
    match request.parameters("arguments").last().filter(|it| !it.is_empty()) {
        Some(text) if text.len() > ARGUMENTS_BYTES_MAX || text.contains('\0') => {
            Err(Error::BadRequest(format!(
                "Invalid parameter 'arguments': expected at most {ARGUMENTS_BYTES_MAX} bytes without a NUL character"
            )))
        }
        text => Ok(text.map(Into::into)),
    }
}

/// Redefines the children of a job that is deleted. As in Chronos, they inherit its parents, or its schedule if they
/// have no other parent.
fn heirs(context: Context<'_>, job: &Job) -> Vec<Value> {
    let (inherited, mut deleted) = (job.spec.parents(), crate::views::chronos(job));
    let (schedule, zone) = (deleted.extract("schedule"), deleted.extract("scheduleTimeZone"));
    let children = context.state.children_of(&job.name).filter_map(|it| context.state.job(it));
    let heir = |child: &Arc<Job>| {
        let own =
            child.spec.parents().iter().filter(|it| **it != job.name && !inherited.contains(it));
        let parents: Value = own.chain(inherited).map(|it| &**it).collect();
        let mut document = document(&child.spec);
        if parents.items().is_empty() && job.next.is_some() {
            document.set("schedule", schedule.clone());
            document.set("scheduleTimeZone", zone.clone());
        }
        document.set("parents", parents);
        document
    };
    children.map(heir).collect()
}

/// The principal must be allowed to run both the current and the new definition of every job that it affects.
fn authorize(context: Context<'_>, command: &Command) -> Result<(), Error> {
    let check =
        |name: &JobName,
         check: fn(Context<'_>, &scheduler_core::model::Spec) -> Result<(), Error>| {
            context.state.jobs.get(name).map_or(Ok(()), |it| check(context, &it.spec.task))
        };
    match command {
        Command::Change { defined, deleted } => {
            defined
                .iter()
                .map(|(name, _)| name)
                .chain(deleted)
                .try_for_each(|it| check(it, authorize_use))?;
            // A child keeps its parent from being removed, and reveals its results.
            let mut parents = defined.iter().flat_map(|(_, spec)| spec.parents());
            parents.try_for_each(|it| {
                context.state.job(it).map_or(Ok(()), |_| find(context, it).map(drop))
            })?;
            defined.iter().try_for_each(|(_, spec)| authorize_definition(context, &spec.task))
        }
        Command::Start { job, .. } => check(job, authorize_definition),
        Command::Stop(job) | Command::MarkSuccessful(job) => check(job, authorize_use),
    }
}

/// Describes what a request does to one job.
fn change(
    context: Context<'_>,
    (name, spec): &(JobName, Arc<JobSpec>),
    events: &[Event],
    predicts: bool,
) -> Value {
    let earlier = context.state.job(name);
    let defined = events.iter().find_map(|event| match event {
        Event::JobDefined { job, next, .. } if job == name => Some(*next),
        _ => None,
    });
    let action = match (defined, earlier) {
        (None, _) => "unchanged",
        (Some(_), None) => "created",
        (Some(_), Some(_)) => "updated",
    };
    let next = defined.unwrap_or_else(|| earlier?.next);
    let mut view =
        json!({"name": &**name, "action": action, "nextRuns": next_runs(spec, next, usize::MAX)});
    if predicts {
        let count = (spec.parallelism.min(spec.count) as usize).min(FORECASTS_MAX);
        let mut demand = Demand::new(spec.task.needs.clone(), spec.task.priority, count);
        view.set("launches", count);
        let is_withheld = is_withheld(context.state, context.view, &demand);
        view.set(
            "fitting",
            if is_withheld {
                0
            } else {
                simulate(context.view, &mut demand, &mut std::collections::BTreeMap::new())
            },
        );
        let evictions = select(
            context.state,
            context.view,
            &Workload::Job(name.clone()),
            &demand,
            demand.count,
        );
        view.set("evicts", marathon::victims(context, &evictions));
    }
    view
}
