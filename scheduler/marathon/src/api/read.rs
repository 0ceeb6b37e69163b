//! The routes that only read.

use std::sync::Arc;

use scheduler_core::model::{Deployment, Kind, Path, Service, Version};
use serde_json::{Value, json};

use super::route::Route;
use super::selector::Selector;
use super::{Request, Response};
use crate::error::Error;
use crate::json::{Fields, document, parse_timestamp, timestamp};
use crate::views::apps::Embed;
use crate::views::{Context, apps, deployments, groups, list, pods, services, tasks};

/// Responds to a GET request.
pub fn read(context: Context<'_>, request: &Request) -> Response {
    match body(context, request) {
        Ok(body) => Response { status: 200, deployment: None, body },
        Err(error) => error.into(),
    }
}

fn body(context: Context<'_>, request: &Request) -> Result<Vec<u8>, Error> {
    let (state, root) = (context.state, Path::root());
    let embed = Embed::parse(request.parameters("embed"));
    let value = match Route::parse(&request.path)? {
        Route::Apps(group) => return list_apps(context, request, &group, embed),
        Route::App(id) => {
            let embed = Embed { tasks: true, last_failure: true, ..embed };
            json!({"app": apps::app(context, context.service(&id, Kind::App)?, embed)})
        }
        Route::AppTasks(id, None) => {
            return Ok(list_tasks(
                context,
                request,
                [context.service(&id, Kind::App)?].into_iter(),
            ));
        }
        Route::Tasks => {
            return Ok(list_tasks(context, request, context.services(&root, Kind::App)));
        }
        Route::AppVersions(id, None) => {
            json!({"versions": versions(context.service(&id, Kind::App)?)})
        }
        Route::AppVersions(id, Some(text)) => {
            let service = context.service(&id, Kind::App)?;
            apps::definition(service, version(context, service, &text)?, embed.extensions)
        }
        Route::Group(id) if id.is_root() || state.groups.contains_key(&id) => {
            groups::group(context, &id, embed)
        }
        Route::Group(id) => return Err(Error::NotFound(format!("Group '{id}' does not exist"))),
        Route::Pods => {
            return Ok(list(
                None,
                context
                    .services(&root, Kind::Pod)
                    .map(|it| pods::definition(&it.current, embed.extensions)),
            ));
        }
        Route::PodStatuses => {
            return Ok(list(
                None,
                context.services(&root, Kind::Pod).map(|it| pods::status(context, it)),
            ));
        }
        Route::Pod(id) => {
            pods::definition(&context.service(&id, Kind::Pod)?.current, embed.extensions)
        }
        Route::PodStatus(id) => pods::status(context, context.service(&id, Kind::Pod)?),
        Route::PodVersions(id, None) => versions(context.service(&id, Kind::Pod)?),
        Route::PodVersions(id, Some(text)) => pods::definition(
            version(context, context.service(&id, Kind::Pod)?, &text)?,
            embed.extensions,
        ),
        Route::Deployments => {
            return Ok(list(None, running(context).map(|it| deployments::running(it))));
        }
        Route::Queue => {
            let mut entries = 0;
            let entry = |it: &Arc<Service>| {
                apps::queue_entry(context, it, entries < services::EXPLANATIONS_MAX)
                    .inspect(|_| entries += 1)
            };
            return Ok(list(Some("queue"), context.services(&root, Kind::App).filter_map(entry)));
        }
        route => return extension(context, route),
    };
    Ok(value.to_string().into_bytes())
}

/// Renders the routes under `/v2/mesolith`.
fn extension(context: Context<'_>, route: Route) -> Result<Vec<u8>, Error> {
    let state = context.state;
    let value = match route {
        Route::Services => {
            let visible = state.services.values().filter(|it| context.may_view(&it.current.spec));
            return Ok(list(Some("services"), services::summaries(context, visible)));
        }
        Route::Service(id) => {
            let service = state.services.get(&id).filter(|it| context.may_view(&it.current.spec));
            services::detail(
                context,
                service.ok_or_else(|| Error::NotFound(format!("Service '{id}' does not exist")))?,
            )
        }
        Route::Preemption => crate::views::evictions::preemption(context),
        Route::Outcomes => {
            let ended = state.finished.iter().rev().filter(|it| context.may_view_deployment(it));
            return Ok(list(
                Some("deployments"),
                running(context).chain(ended).map(|it| deployments::outcome(it)),
            ));
        }
        Route::Outcome(id) => {
            let deployment = state.deployment(id).filter(|it| context.may_view_deployment(it));
            deployments::progress(
                context,
                deployment
                    .ok_or_else(|| Error::NotFound(format!("Deployment {id} does not exist")))?,
            )
        }
        _ => return Err(Error::MethodNotAllowed),
    };
    Ok(value.to_string().into_bytes())
}

fn running(context: Context<'_>) -> impl Iterator<Item = &Arc<Deployment>> {
    context.state.deployments.values().filter(move |it| context.may_view_deployment(it))
}

fn list_apps(
    context: Context<'_>,
    request: &Request,
    group: &Path,
    embed: Embed,
) -> Result<Vec<u8>, Error> {
    let selector = request.parameters("label").last().map(Selector::parse).transpose()?;
    let contains = |text: &str, name: &str| {
        request.parameters(name).all(|it| text.to_lowercase().contains(&it.to_lowercase()))
    };
    let reads_document = selector.is_some() || request.parameters("cmd").next().is_some();
    let is_selected = |service: &&Arc<Service>| {
        let app = if reads_document { document(&service.current.spec) } else { Value::Null };
        contains(service.id.as_str(), "id")
            && contains(app["cmd"].text(), "cmd")
            && selector.as_ref().is_none_or(|it| it.matches(&app["labels"]))
    };
    Ok(list(
        Some("apps"),
        context
            .services(group, Kind::App)
            .filter(is_selected)
            .map(|it| apps::app(context, it, embed)),
    ))
}

fn list_tasks<'a>(
    context: Context<'a>,
    request: &Request,
    apps: impl Iterator<Item = &'a Arc<Service>>,
) -> Vec<u8> {
    let states: Vec<String> = request
        .parameters("status")
        .chain(request.parameters("status[]"))
        .map(|it| format!("TASK_{}", it.to_uppercase()))
        .collect();
    let all =
        apps.flat_map(|app| app.instances.values().map(move |it| tasks::task(context, app, it)));
    list(
        Some("tasks"),
        all.filter(|task| states.is_empty() || states.iter().any(|it| task["state"] == **it)),
    )
}

fn versions(service: &Service) -> Value {
    service.versions.keys().rev().map(|at| timestamp(*at)).collect()
}

pub(super) fn version<'a>(
    context: Context<'_>,
    service: &'a Service,
    text: &str,
) -> Result<&'a Arc<Version>, Error> {
    let found = parse_timestamp(text)
        .and_then(|at| service.versions.get(&at))
        .filter(|it| context.may_view(&it.spec));
    found.ok_or_else(|| {
        Error::NotFound(format!("'{}' does not exist in version {text}", service.id))
    })
}
