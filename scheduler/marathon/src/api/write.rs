//! Translates a request that changes something to a command.

use scheduler_admission::{Body, Context, Error, Intent, Reader, Request};
use scheduler_core::model::{Kind, Path};
use scheduler_core::services::Command;
use serde_json::Value;

use super::route::Route;
use super::{groups, kill, services};
use crate::views::apps::Embed;
use crate::views::{apps, pods};

/// Translates a request that is not a GET. Invalid fields are added to the reader's report.
pub fn translate(reader: &mut Reader<'_>, request: &Request) -> Result<Intent, Error> {
    let (context, simple) =
        (reader.context, |it, status, body| Ok(Intent::services(it, status, body)));
    match (request.method.as_str(), Route::parse(&request.path)?) {
        ("POST", Route::Apps) => services::create(reader, request, Kind::App),
        ("PUT" | "PATCH", Route::Apps) => services::update_many(reader, request),
        ("PUT" | "PATCH", Route::App(id)) => services::update(reader, request, &id, Kind::App),
        ("DELETE", Route::App(id)) => services::delete(context, request, &id, Kind::App),
        ("POST", Route::Restart(id)) => Intent::restart(context, request, &id),
        ("DELETE", Route::AppTasks(id, task)) => {
            kill::of_app(context, request, &id, task.as_deref())
        }
        ("POST", Route::KillTasks) => kill::listed(context, request),
        ("POST", Route::Pods) => services::create(reader, request, Kind::Pod),
        ("PUT", Route::Pod(id)) => services::update(reader, request, &id, Kind::Pod),
        ("DELETE", Route::Pod(id)) => services::delete(context, request, &id, Kind::Pod),
        ("DELETE", Route::PodInstances(id, instance)) => {
            kill::of_pod(context, request, &id, instance.as_deref())
        }
        ("POST" | "PUT", Route::Group(id)) => groups::define(reader, request, &id),
        ("DELETE", Route::Group(id)) => groups::delete(context, request, id),
        ("DELETE", Route::Deployment(id)) if request.flag("force", false)? => {
            simple(Command::Cancel(id), 202, Body::Empty)
        }
        ("DELETE", Route::Deployment(id)) => simple(Command::Rollback(id), 200, Body::Deployment),
        ("DELETE", Route::Delay(id)) => simple(Command::ResetBackoff(id), 204, Body::Empty),
        _ => Err(Error::MethodNotAllowed),
    }
}

/// Renders the app or pod that a request has changed.
pub fn changed_service(context: Context<'_>, request: &Request, id: &Path) -> Value {
    let embed = Embed { tasks: true, ..Embed::of(request) };
    context.state.service(id).map_or(serde_json::json!({"id": id.as_str()}), |it| {
        match it.current.spec.kind {
            Kind::App => apps::app(context, it, embed),
            Kind::Pod => pods::definition(context, id, &it.current, embed.visibility),
        }
    })
}
