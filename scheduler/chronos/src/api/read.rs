//! Responds to GET requests from the committed state.

use marathon::json::{Fields, list};
use marathon::{Context, Error};
use scheduler_core::model::Job;
use serde_json::{Value, json};

use super::{Request, Response, find, segments, unknown_route};
use crate::definition::document;
use crate::statistics;
use crate::views::{self, visible};

/// The default number of search results.
const SEARCH_LIMIT: usize = 10;

/// Responds to a GET.
pub fn read(context: Context<'_>, request: &Request) -> Response {
    route(context, request).unwrap_or_else(|error| Response::error(request, &error))
}

fn route(context: Context<'_>, request: &Request) -> Result<Response, Error> {
    let all = |key, render: fn(&Job) -> Value| Response {
        status: 200,
        is_json: true,
        body: list(key, visible(context).map(|it| render(it))),
    };
    Ok(match segments(request)[..] {
        ["jobs"] => all(None, views::chronos),
        ["jobs", "summary"] => all(Some("jobs"), summary),
        ["jobs", "search"] => Response::json(&search(context, request)?),
        ["job", name] => Response::json(&views::chronos(find(context, name)?)),
        ["job", "stat", name] => Response::json(&statistics::of_job(context, find(context, name)?)),
        ["stats", name] => {
            statistics::ranking(context, name).map_or_else(unknown_route, |it| Response::json(&it))
        }
        ["graph", format @ ("csv" | "dot")] => Response {
            status: 200,
            is_json: false,
            body: statistics::graph(context, format == "dot").into_bytes(),
        },
        ["mesolith", "jobs"] => all(Some("jobs"), views::summary),
        ["mesolith", "jobs", name] => Response::json(&views::detail(context, find(context, name)?)),
        _ => unknown_route(),
    })
}

fn summary(job: &Job) -> Value {
    let (full, (status, state)) = (views::chronos(job), views::status_and_state(job));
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
    let found = visible(context).filter(|job| {
        let document = document(&job.spec);
        let (name, command) = (&*job.name, document["command"].text());
        matches("name", &[name])
            && matches("command", &[command])
            && matches("any", &[name, command])
    });
    let page = found.skip(number("offset", 0)?).take(number("limit", SEARCH_LIMIT)?);
    Ok(page.map(|it| views::chronos(it)).collect())
}
