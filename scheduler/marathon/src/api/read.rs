//! The routes that only read.

use std::sync::Arc;

use scheduler_core::model::{Deployment, Kind, Path, Service};
use serde_json::{Value, json};

use super::route::Route;
use super::selector::Selector;
use crate::definition::document;
use crate::views::apps::{self, Embed};
use crate::views::{deployments, groups, pods, queue, tasks};
use scheduler_admission::json::{Fields, list, timestamp};
use scheduler_admission::{Context, Error, Request, Response};

/// The number of queue entries whose offers are summarized. Each evaluates every agent.
const EXPLANATIONS_MAX: usize = 100;

/// Responds to a GET request.
pub fn read(context: Context<'_>, request: &Request) -> Response {
    match body(context, request) {
        Ok(body) => Response::new(200, body),
        Err(error) => error.into(),
    }
}

#[expect(clippy::too_many_lines, reason = "one short arm per route")]
fn body(context: Context<'_>, request: &Request) -> Result<Vec<u8>, Error> {
    let root = Path::root();
    let is_group = |id: &Path| id.is_root() || context.may_view_group(id);
    let embed = Embed::of(request);
    let value = match Route::parse(&request.path)? {
        Route::Apps => return list_apps(context, request, (Some("apps"), &root), embed),
        Route::AllApps(id) | Route::AllTasks(id) if !is_group(&id) => {
            return Err(unknown_group(&id));
        }
        Route::AllApps(id) => {
            let embed = Embed { tasks: true, last_failure: true, ..embed };
            let apps = list_apps(context, request, (None, &id), embed)?;
            // Marathon has the first key. The second is that of every other list of apps.
            return Ok([&b"{\"*\":"[..], &apps, b",\"apps\":", &apps, b"}"].concat());
        }
        Route::AllTasks(id) => {
            return Ok(list_tasks(context, request, context.services(&id, Kind::App)));
        }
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
            apps::definition(context, service, context.version(service, &text)?, embed.visibility)
        }
        Route::Group(id) if is_group(&id) => groups::group(context, &id, embed),
        Route::Group(id) => {
            let group =
                id.parent().filter(|it| id.segments().next_back() == Some("apps") && is_group(it));
            return list_apps(
                context,
                request,
                (None, &group.ok_or_else(|| unknown_group(&id))?),
                embed,
            );
        }
        Route::Pods => {
            return Ok(list(
                None,
                context
                    .services(&root, Kind::Pod)
                    .map(|it| pods::definition(context, &it.id, &it.current, embed.visibility)),
            ));
        }
        Route::PodStatuses => {
            return Ok(list(
                None,
                context.services(&root, Kind::Pod).map(|it| pods::status(context, it)),
            ));
        }
        Route::Pod(id) => pods::definition(
            context,
            &id,
            &context.service(&id, Kind::Pod)?.current,
            embed.visibility,
        ),
        Route::PodStatus(id) => pods::status(context, context.service(&id, Kind::Pod)?),
        Route::PodVersions(id, None) => versions(context.service(&id, Kind::Pod)?),
        Route::PodVersions(id, Some(text)) => pods::definition(
            context,
            &id,
            context.version(context.service(&id, Kind::Pod)?, &text)?,
            embed.visibility,
        ),
        Route::Deployments => {
            return Ok(list(None, running(context).map(|it| deployments::running(context, it))));
        }
        Route::Queue => return Ok(list_queue(context, embed)),
        _ => return Err(Error::MethodNotAllowed),
    };
    Ok(value.to_string().into_bytes())
}

fn unknown_group(id: &Path) -> Error {
    Error::NotFound(format!("Group '{id}' does not exist"))
}

fn list_queue(context: Context<'_>, embed: Embed) -> Vec<u8> {
    let (root, mut entries) = (Path::root(), 0);
    let entry = |it: &Arc<Service>| {
        queue::entry(context, it, embed, entries < EXPLANATIONS_MAX).inspect(|_| entries += 1)
    };
    let services = context.services(&root, Kind::App).chain(context.services(&root, Kind::Pod));
    list(Some("queue"), services.filter_map(entry))
}

fn running(context: Context<'_>) -> impl Iterator<Item = &Arc<Deployment>> {
    context.state.deployments.values().filter(move |it| context.may_view_deployment(it))
}

fn list_apps(
    context: Context<'_>,
    request: &Request,
    (key, group): (Option<&str>, &Path),
    embed: Embed,
) -> Result<Vec<u8>, Error> {
    let selector = request.parameters("label").last().map(Selector::parse).transpose()?;
    let contains = |text: &str, name: &str| {
        request.parameters(name).all(|it| text.to_lowercase().contains(&it.to_lowercase()))
    };
    let reads_document = selector.is_some() || request.parameters("cmd").next().is_some();
    let is_selected = |service: &&Arc<Service>| {
        let app = if reads_document {
            document(&service.id, &context.shown(&service.id, &service.current.spec))
        } else {
            Value::Null
        };
        contains(service.id.as_str(), "id")
            && contains(app["cmd"].text(), "cmd")
            && selector.as_ref().is_none_or(|it| it.matches(&app["labels"]))
    };
    Ok(list(
        key,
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
