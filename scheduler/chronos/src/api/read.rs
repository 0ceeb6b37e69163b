//! Responds to GET requests from the committed state.

use scheduler_admission::json::{Fields, list};
use scheduler_admission::{Context, Error, Request, Response};
use scheduler_core::model::Job;
use serde_json::{Value, json};

use super::unknown_route;
use crate::describe::document;
use crate::{statistics, views};

/// The default number of search results.
const SEARCH_LIMIT: usize = 10;

/// Responds to a GET.
pub fn read(context: Context<'_>, request: &Request) -> Response {
    route(context, request).unwrap_or_else(|error| super::error(&error))
}

fn route(context: Context<'_>, request: &Request) -> Result<Response, Error> {
    let all = |key, render: fn(Context<'_>, &Job) -> Value| {
        Response::new(200, list(key, context.jobs().map(|it| render(context, it))))
    };
    let json = |body: Value| Response::json(200, &body);
    Ok(match request.segments()[..] {
        ["jobs"] => all(None, views::chronos),
        ["jobs", "summary"] => all(Some("jobs"), summary),
        ["jobs", "search"] => json(search(context, request)?),
        ["job", name] => json(views::chronos(context, context.job(name)?)),
        ["job", "stat", name] => json(statistics::of_job(context, context.job(name)?)),
        ["stats", name] => json(statistics::ranking(context, name).ok_or_else(unknown_route)?),
        ["graph", format @ ("csv" | "dot")] => {
            let text = statistics::graph(context, format == "dot").into_bytes();
            Response { is_json: false, ..Response::new(200, text) }
        }
        _ => return Err(unknown_route()),
    })
}

fn summary(context: Context<'_>, job: &Job) -> Value {
    let (full, (status, state)) = (views::chronos(context, job), views::status_and_state(job));
    json!({
        "name": &*job.name, "status": status, "state": state, "schedule": full["schedule"].text(),
        "parents": full["parents"].items(), "disabled": views::is_disabled(job),
    })
}

fn search(context: Context<'_>, request: &Request) -> Result<Value, Error> {
    let number = |name: &str, default: usize| {
        let given = request.parameters(name).last().map_or(Ok(default), str::parse);
        given.map_err(|_| {
            Error::BadRequest(format!("Invalid parameter '{name}': expected a number"))
        })
    };
    let matches = |parameter: &str, texts: &[&str]| {
        let is_in =
            |part: &str| texts.iter().any(|it| it.to_lowercase().contains(&part.to_lowercase()));
        request.parameters(parameter).all(is_in)
    };
    let found = context.jobs().filter(|job| {
        let document = document(&job.name, &context.shown_job(&job.name, &job.spec));
        let (name, command) = (&*job.name, document["command"].text());
        matches("name", &[name])
            && matches("command", &[command])
            && matches("any", &[name, command])
    });
    let page = found.skip(number("offset", 0)?).take(number("limit", SEARCH_LIMIT)?);
    Ok(page.map(|it| views::chronos(context, it)).collect())
}
