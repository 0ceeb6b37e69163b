//! The routes that read and change services.

use std::sync::Arc;

use routes::types::{self, DefineServices, RollBackService, ScaleService, Services};
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request, Source};
use scheduler_core::model::{ActionKind, Outcome, Path, PathError, Scale, Service, Version};
use scheduler_core::services::{Change, Command, Definition};

use super::Route;
use crate::views::services::{detail, summaries};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::query(routes::SERVICES, list),
        Route::get(routes::SERVICE, show),
        Route::change(routes::DEFINE_SERVICES, define),
        Route::action(routes::DELETE_SERVICE, delete),
        Route::action(routes::DELETE_GROUP, delete_group),
        Route::change(routes::SCALE_SERVICE, scale),
        Route::action(routes::RESTART_SERVICE, restart),
        Route::change(routes::ROLL_BACK_SERVICE, roll_back),
        Route::action(routes::MARATHON_APPS, marathon),
        Route::action(routes::MARATHON_APP, marathon),
        Route::action(routes::MARATHON_POD, marathon),
        Route::action(routes::MARATHON_ROOT, marathon),
        Route::action(routes::MARATHON_GROUP, marathon),
    ]
}

fn path(id: &str) -> Result<Path, Error> {
    id.parse().map_err(|error: PathError| Error::invalid("/id", error.to_string()))
}

fn list(context: Context<'_>, request: &Request, _: &str) -> Result<Services, Error> {
    let prefix = request.parameters("prefix").last().unwrap_or_default();
    let selected = context.state.services.values().filter(|it| it.id.as_str().starts_with(prefix));
    let visible: Vec<_> = selected.filter(|it| context.may_view_service(it)).collect();
    let detailed = if request.flag("details", false)? { &visible[..] } else { &[] };
    let details = detailed.iter().map(|service| detail(context, service)).collect();
    Ok(Services { services: summaries(context, visible.into_iter()), details })
}

/// Also shows a service that is being removed.
fn show(context: Context<'_>, id: &str) -> Result<types::Service, Error> {
    let id = path(id)?;
    let service = context.state.services.get(&id).filter(|it| context.may_view_service(it));
    let service =
        service.ok_or_else(|| Error::NotFound(format!("Service '{id}' does not exist")))?;
    Ok(detail(context, service))
}

fn define(
    reader: &mut Reader<'_>,
    request: &Request,
    _: &str,
    body: DefineServices,
) -> Result<Intent, Error> {
    let mut change = Change::default();
    for (index, mut definition) in body.services.into_iter().enumerate() {
        if reader.is_exhausted() {
            break;
        }
        if request.body["services"][index]["template"]["network"].is_null() {
            let current =
                path(&definition.id).ok().and_then(|id| reader.context.state.service(&id));
            reader.context.apply_default_network(
                &mut definition.template,
                current.map(|it| &*it.current.spec),
            );
        }
        let locate = |field: &str| format!("/services({index})/{field}");
        change
            .services
            .extend(reader.service(definition, Source { document: Vec::new(), locate: &locate }));
    }
    Intent::deploy(request, change, 200, Body::Deployment)
}

/// Translates Marathon's documents as its own API does, but without a partial update, and an omitted number of
/// instances keeps the current one.
fn marathon(reader: &mut Reader<'_>, request: &Request, _: &str) -> Result<Intent, Error> {
    let mut translated = Request { path: request.segments()[1..].join("/"), ..request.clone() };
    translated.query.push(("partialUpdate".into(), "false".into()));
    reader.keeps_scale = true;
    let mut intent = marathon::api::translate(reader, &translated)?;
    if let scheduler_admission::Command::Services(Command::Change(change)) = &mut intent.command {
        change.keeps_volumes = !request.flag("destroyVolumes", false)?;
    }
    Ok(Intent { status: 200, body: Body::Deployment, ..intent })
}

fn delete(reader: &mut Reader<'_>, request: &Request, id: &str) -> Result<Intent, Error> {
    let deleted = vec![reader.context.any_service(&path(id)?)?.id.clone()];
    let keeps_volumes = !request.flag("destroyVolumes", false)?;
    Intent::deploy(
        request,
        Change { deleted, keeps_volumes, ..Change::default() },
        200,
        Body::Deployment,
    )
}

fn delete_group(reader: &mut Reader<'_>, request: &Request, id: &str) -> Result<Intent, Error> {
    let id = path(id)?;
    reader.context.authorize_path(&id)?;
    if id.is_root() || !reader.context.state.groups.contains_key(&id) {
        return Err(Error::NotFound(format!("Group '{id}' does not exist")));
    }
    let keeps_volumes = !request.flag("destroyVolumes", false)?;
    let change = Change { deleted_groups: vec![id], keeps_volumes, ..Change::default() };
    Intent::deploy(request, change, 200, Body::Deployment)
}

fn scale(
    reader: &mut Reader<'_>,
    request: &Request,
    id: &str,
    body: ScaleService,
) -> Result<Intent, Error> {
    let service = reader.context.any_service(&path(id)?)?;
    if service.working_version().scale == Scale::PerAgent {
        let cause = "it runs on every matching agent; change its constraints instead";
        return Err(Error::Conflict(cause.into()));
    }
    let scale = Scale::Count(body.instances);
    Intent::deploy_one(request, Definition { scale, ..Intent::started(service) })
}

fn restart(reader: &mut Reader<'_>, request: &Request, id: &str) -> Result<Intent, Error> {
    Intent::restart(reader.context, request, &path(id)?)
}

fn roll_back(
    reader: &mut Reader<'_>,
    request: &Request,
    id: &str,
    body: RollBackService,
) -> Result<Intent, Error> {
    let (context, RollBackService { version }) = (reader.context, body);
    let service = context.any_service(&path(id)?)?;
    if let Some(text) = version {
        return Intent::deploy_one(
            request,
            Intent::version(&service.id, context.version(service, &text)?),
        );
    }
    if let Some(running) =
        service.rollout.and_then(|it| context.state.deployments.get(&it.deployment))
    {
        if running.actions().any(|it| it.kind == ActionKind::Start) {
            let cause = "the running deployment creates a service; remove that, or name a version";
            return Err(Error::Conflict(cause.into()));
        }
        return Ok(Intent::services(Command::Rollback(running.id), 200, Body::Deployment));
    }
    let cause = "it has no earlier definition that was deployed; see its history";
    let previous = previous(context, service).ok_or_else(|| Error::Conflict(cause.into()))?;
    let scale = match (previous.scale, service.current.scale) {
        (Scale::Count(_), current @ Scale::Count(_)) => current,
        (earlier, _) => earlier,
    };
    Intent::deploy_one(request, Definition { scale, ..Intent::version(&service.id, previous) })
}

/// Finds the latest different definition whose deployment did not fail.
fn previous<'a>(context: Context<'_>, service: &'a Service) -> Option<&'a Arc<Version>> {
    let has_failed = |version: &Version| {
        let deployment = context.state.finished.iter().find(|it| it.version == version.at);
        deployment.is_some_and(|it| !matches!(it.outcome, Some((_, Outcome::Succeeded))))
    };
    let current = &service.current;
    let is_different =
        |it: &Version| it.spec != current.spec || it.images.conflicts_with(&current.images);
    let mut versions = service.versions.values().rev();
    versions.find(|it| {
        is_different(it) && context.may_view_at(&service.id, &it.spec) && !has_failed(it)
    })
}
