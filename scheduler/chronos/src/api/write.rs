//! Translates a request that changes jobs to a command.

use std::sync::Arc;

use scheduler_admission::json::Fields;
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request};
use scheduler_core::jobs::{Calendar, Command, parse_interval};
use scheduler_core::model::{Job, JobName, Parameters, Trigger};
use serde_json::Value;

use super::unknown_route;
use crate::definition::read;
use crate::describe::document;
use crate::template::without_semicolons;

/// Translates a request that is not a GET. Invalid fields are added to the reader's report.
pub fn translate(reader: &mut Reader<'_>, request: &Request) -> Result<Intent, Error> {
    let context = reader.context;
    let name = |name: &str| context.job(name).map(|it| it.name.clone());
    let command = match (request.method.as_str(), &request.segments()[..]) {
        ("POST" | "PUT", ["iso8601"]) => {
            define(reader, &[with_start(context, &request.body)], false, Vec::new())
        }
        ("POST" | "PUT", ["dependency"]) => {
            define(reader, std::slice::from_ref(&request.body), false, Vec::new())
        }
        ("DELETE", ["job", job]) => {
            define(reader, &heirs(context, context.job(job)?), false, vec![name(job)?])
        }
        ("PUT", ["job", job]) => {
            let mut request = request.clone();
            for (_, value) in &mut request.query {
                *value = without_semicolons(value);
            }
            Intent::start(context, &request, job, Parameters::new())?
        }
        ("PUT", ["job", "success", job]) => {
            let body = Body::Json(format!("Marked job {job} as successful").into());
            return Ok(Intent::jobs(Command::MarkSuccessful(name(job)?), 200, body));
        }
        ("DELETE", ["task", "kill", job]) => Command::Stop(name(job)?),
        _ => return Err(unknown_route()),
    };
    Ok(Intent::jobs(command, 204, Body::Empty))
}

/// Translates one document or a list of them, which change together. Unlike in Chronos's routes, a job without a
/// schedule does not start, and one without `disabled` stays suspended.
pub fn definitions(reader: &mut Reader<'_>, body: &Value) -> Command {
    let documents = body.as_array().map_or(std::slice::from_ref(body), Vec::as_slice);
    let state = reader.context.state;
    let keep_suspension = |given: &Value| {
        let mut job = given.clone();
        let is_suspended = state.job(given["name"].text()).is_some_and(|it| it.spec.is_suspended);
        if is_suspended && given["disabled"].is_null() {
            job.set("disabled", true);
        }
        job
    };
    let documents: Vec<Value> = documents.iter().map(keep_suspension).collect();
    define(reader, &documents, body.is_array(), Vec::new())
}

fn define(
    reader: &mut Reader<'_>,
    documents: &[Value],
    is_list: bool,
    deleted: Vec<JobName>,
) -> Command {
    let path = |index| if is_list { format!("({index})") } else { String::new() };
    let defined =
        documents.iter().enumerate().filter_map(|(index, it)| read(reader, it, &path(index)));
    Command::Change { defined: defined.collect(), deleted }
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
        let start = calendar.map_or_default(|it| it.format(context.view.now));
        job.set("schedule", format!("{count}/{start}/{period}"));
    } else if !schedule.is_empty() {
        job.set("schedule", schedule);
    }
    job
}

/// Redefines the children of a job that is deleted. As in Chronos, they inherit its parents, or its schedule if they
/// have no other parent.
fn heirs(context: Context<'_>, job: &Job) -> Vec<Value> {
    let (inherited, mut deleted) = (job.spec.parents(), crate::views::chronos(context, job));
    let (schedule, zone) = (deleted.extract("schedule"), deleted.extract("scheduleTimeZone"));
    let children = context.state.children_of(&job.name).filter_map(|it| context.state.job(it));
    let heir = |child: &Arc<Job>| {
        let own =
            child.spec.parents().iter().filter(|it| **it != job.name && !inherited.contains(it));
        let parents: Value = own.chain(inherited).map(|it| &**it).collect();
        let mut document = document(&child.name, &child.spec);
        if parents.items().is_empty() && job.next.is_some() {
            document.set("schedule", schedule.clone());
            document.set("scheduleTimeZone", zone.clone());
        }
        document.set("parents", parents);
        document
    };
    children.map(heir).collect()
}
