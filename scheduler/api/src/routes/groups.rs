//! The routes that change several services of a group in one deployment.

use scheduler_admission::{Body, Context, Error, Intent, Reader, Request, Source};
use scheduler_core::model::{ActionKind, Deployment, Outcome, Path, PathError};
use scheduler_core::services::{Change, Command};

use super::Route;
use crate::types::{DefineGroup, Plan, Started};

pub(super) fn routes() -> Vec<Route> {
    let define = Route::change(
        ("PUT", "groups/{id}"),
        "Create, replace and delete services of a group",
        define,
    );
    let roll_back = Route::action(
        ("POST", "groups/{id}/rollback"),
        "Undo the latest deployment of a group's services",
        roll_back,
    );
    vec![
        define.responds::<Started>().responds::<Plan>().with_query(&["force", "destroyVolumes"]),
        roll_back.responds::<Started>().responds::<Plan>().with_query(&["force"]),
    ]
}

/// Parses the id of a group that the caller may change.
fn group(context: Context<'_>, id: &str) -> Result<Path, Error> {
    let id = id.parse().map_err(|error: PathError| Error::invalid("/id", error.to_string()))?;
    context.authorize_path(&id)?;
    Ok(id)
}

fn define(
    reader: &mut Reader<'_>,
    request: &Request,
    id: &str,
    body: DefineGroup,
) -> Result<Intent, Error> {
    let group = group(reader.context, id)?;
    let mut change =
        Change { keeps_volumes: !request.flag("destroyVolumes", false)?, ..Change::default() };
    for (index, mut definition) in body.services.into_iter().enumerate() {
        let locate = |field: &str| format!("/services({index})/{field}");
        if reader.is_exhausted() {
            break;
        } else if let Some(id) = reader.id(&definition.id, &group, &locate("id")) {
            definition.id = id.to_string();
            if request.body["services"][index]["template"]["network"].is_null() {
                let current = reader.context.state.service(&id).map(|it| &*it.current.spec);
                reader.context.apply_default_network(&mut definition.template, current);
            }
            change.services.extend(
                reader.service(definition, Source { document: Vec::new(), locate: &locate }),
            );
        }
    }
    for (index, id) in body.remove.iter().enumerate() {
        if let Some(id) = reader.id(id, &group, &format!("/remove({index})")) {
            change.deleted.push(reader.context.any_service(&id)?.id.clone());
        }
    }
    Intent::deploy(request, change, 200, Body::Deployment)
}

fn roll_back(reader: &mut Reader<'_>, request: &Request, id: &str) -> Result<Intent, Error> {
    let (context, group) = (reader.context, group(reader.context, id)?);
    let state = context.state;
    // A deployment that was reversed while it ran and its reversal cancel out.
    let counts = |it: &Deployment| {
        let is_reversed = matches!(
            it.outcome,
            Some((_, Outcome::RolledBack(_) | Outcome::Failed { rollback: Some(_), .. }))
        );
        !is_reversed
            && it.rollback_of.is_none()
            && it.actions().any(|it| it.service.parent().as_ref() == Some(&group))
            && context.may_view_deployment(it)
    };
    let latest = state
        .deployments
        .values()
        .chain(state.finished.iter())
        .filter(|it| counts(it))
        .max_by_key(|it| it.version);
    let latest = latest
        .ok_or_else(|| Error::NotFound(format!("Group '{group}' has no deployment on record")))?;
    if let Some(it) = latest.actions().find(|it| it.service.parent().as_ref() != Some(&group)) {
        return Err(Error::Conflict(format!(
            "its latest deployment also changed {}; roll back each service",
            it.service
        )));
    } else if latest.outcome.is_none() {
        return Ok(Intent::services(Command::Rollback(latest.id), 200, Body::Deployment));
    }
    Intent::deploy(request, reversal(context, latest)?, 200, Body::Deployment)
}

/// Returns the change that undoes an ended deployment. The services that it created keep their volumes.
fn reversal(context: Context<'_>, deployment: &Deployment) -> Result<Change, Error> {
    let mut change = Change { keeps_volumes: true, ..Change::default() };
    let has_failed = |at| {
        let ended = context.state.finished.iter().find(|it| it.version == at);
        ended.is_some_and(|it| !matches!(it.outcome, Some((_, Outcome::Succeeded))))
    };
    for action in deployment.actions() {
        let id = &action.service;
        if action.kind == ActionKind::Stop {
            return Err(Error::Conflict(format!(
                "its latest deployment deleted {id}; define that again instead"
            )));
        }
        let service = context.any_service(id)?;
        let mut earlier = service.versions.values().rev().filter(|it| it.at < deployment.version);
        match earlier.find(|it| !has_failed(it.at) && context.may_view_at(id, &it.spec)) {
            _ if action.kind == ActionKind::Start => change.deleted.push(id.clone()),
            Some(version) => change.services.push(Intent::version(id, version)),
            None => {
                return Err(Error::Conflict(format!(
                    "{id} has no earlier version that was deployed"
                )));
            }
        }
    }
    if change.services.is_empty() {
        return Err(Error::Conflict(
            "its latest deployment only created services; remove those instead".into(),
        ));
    }
    Ok(change)
}
