//! The routes that change several services of a group in one deployment.

use std::collections::BTreeSet;
use std::sync::Arc;

use routes::types::{ControlGroup, DefineGroup};
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request, Source};
use scheduler_core::model::{
    Action, ActionKind, Deployment, Outcome, Path, PathError, Service, Uuid, Version,
};
use scheduler_core::releases::running_steps;
use scheduler_core::services::{Change, Command};
use statemachine::Time;

use super::{Route, containers};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::change(routes::DEFINE_GROUP, define),
        Route::change(routes::CONTROL_GROUP, control),
        Route::action(routes::ROLL_BACK_GROUP, roll_back),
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
    let change = read(reader, request, &group, body)?;
    spare_step(reader.context, &group, &change)?;
    Intent::deploy(request, change, 200, Body::Deployment)
}

/// Rejects definitions that would stop a step of a release. Unlike another release, they cannot wait for it.
fn spare_step(context: Context<'_>, group: &Path, change: &Change) -> Result<(), Error> {
    let state = context.state;
    let Some(step) = running_steps(state, group).find(|step| {
        !step.is_removed && step.active_rollout().is_some() && context.may_view_service(step)
    }) else {
        return Ok(());
    };
    let lock_of = |service: &Service| service.rollout.map(|rollout| rollout.deployment);
    let supersedes = change.services.iter().any(|new| {
        state.service(&new.id).is_some_and(|old| {
            let is_deployed = old.stable == Some(old.current.at)
                && (&old.current.spec, old.current.scale) == (&new.spec, new.scale);
            lock_of(old) == lock_of(step) && (new.restart || !is_deployed)
        })
    });
    match state
        .releases_of(Some(group))
        .find(|release| supersedes && release.deployment == lock_of(step))
    {
        Some(release) => Err(Error::Conflict(format!(
            "release {} is running the step {}; try again when it has ended",
            release.number, step.id
        ))),
        None => Ok(()),
    }
}

/// Reads the services that a request defines and removes.
pub(super) fn read(
    reader: &mut Reader<'_>,
    request: &Request,
    group: &Path,
    body: DefineGroup,
) -> Result<Change, Error> {
    let keeps_volumes = !request.flag("destroyVolumes", false)?;
    let mut change = Change { keeps_volumes, archives: true, ..Change::default() };
    for (index, mut definition) in body.services.into_iter().enumerate() {
        let locate = |field: &str| format!("/services({index})/{field}");
        if reader.is_exhausted() {
            break;
        } else if let Some(id) = reader.id(&definition.id, group, &locate("id")) {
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
        if let Some(id) = reader.id(id, group, &format!("/remove({index})")) {
            change.deleted.push(reader.context.any_service(&id)?.id.clone());
        }
    }
    containers::recreate(reader.context, request, &mut change)?;
    Ok(change)
}

fn control(
    reader: &mut Reader<'_>,
    request: &Request,
    id: &str,
    body: ControlGroup,
) -> Result<Intent, Error> {
    let group = group(reader.context, id)?;
    containers::control(reader, request, &group, body)
}

/// Returns the deployment that a rollback of a group undoes.
fn latest_release<'a>(context: Context<'a>, group: &Path) -> Option<&'a Arc<Deployment>> {
    let all = || context.state.deployments.values().chain(context.state.finished.iter());
    // A deployment and its reversal cancel out, so each rollback goes one deployment further back.
    let reversals = all().filter(|it| matches!(it.outcome, None | Some((_, Outcome::Succeeded))));
    let undone: BTreeSet<Uuid> = reversals.filter_map(|it| it.rollback_of).collect();
    let counts = |it: &Deployment| {
        let is_reversed = matches!(
            it.outcome,
            Some((_, Outcome::RolledBack(_) | Outcome::Failed { rollback: Some(_), .. }))
        );
        !is_reversed
            && !undone.contains(&it.id)
            && it.rollback_of.is_none()
            && it.actions().any(|it| it.service.parent().as_ref() == Some(group))
            && (it.outcome.is_none() || has_changed(context, it))
            && context.may_view_deployment(it)
    };
    all().filter(|it| counts(it)).max_by_key(|it| it.version)
}

/// Returns when the deployment started that a rollback of a group undoes, unless the data from before it is too old.
pub fn data_rollback_time(
    context: Context<'_>,
    group: &Path,
) -> Result<Option<Time>, &'static str> {
    let Some(undone) = latest_release(context, group) else { return Ok(None) };
    let mut later = context.state.finished.iter().filter(|other| other.version > undone.version);
    if later.any(|other| matches!(&other.outcome, Some((_, Outcome::Failed { service, .. })) if service.parent().as_ref() == Some(group))) {
        return Err("its latest release has failed, and was rolled back; restore its snapshot with `mesolith compose restore --at TIME`");
    }
    Ok(Some(undone.version))
}

/// Undoes a deployment. A project with releases is rolled back by one of those instead, except by older CLIs.
pub(super) fn roll_back(
    reader: &mut Reader<'_>,
    request: &Request,
    id: &str,
) -> Result<Intent, Error> {
    let (context, group) = (reader.context, group(reader.context, id)?);
    let latest = latest_release(context, &group)
        .ok_or_else(|| Error::NotFound(format!("Group '{group}' has no deployment on record")))?;
    if let Some(it) = latest.actions().find(|it| it.service.parent().as_ref() != Some(&group)) {
        return Err(Error::Conflict(format!(
            "its latest deployment also changed {}; roll back each service",
            it.service
        )));
    } else if latest.outcome.is_none() {
        return Ok(Intent::services(Command::Rollback(latest.id), 200, Body::Deployment));
    }
    Intent::deploy(request, reversal(context, &group, latest)?, 200, Body::Deployment)
}

/// Returns the version of a service that was deployed before a deployment.
fn predecessor<'a>(
    context: Context<'_>,
    service: &'a Service,
    deployment: &Deployment,
) -> Option<&'a Arc<Version>> {
    let has_failed = |at| {
        let ended = context.state.finished.iter().find(|it| it.version == at);
        ended.is_some_and(|it| !matches!(it.outcome, Some((_, Outcome::Succeeded))))
    };
    let mut earlier = service.versions.range(..deployment.version).rev().map(|(_, it)| it);
    earlier.find(|it| !has_failed(it.at) && context.may_view_at(&service.id, &it.spec))
}

/// Returns whether a deployment did more than stop, start or restart instances, or scale a Compose service.
fn has_changed(context: Context<'_>, deployment: &Deployment) -> bool {
    let is_restart = |action: &Action| {
        let service = context.state.service(&action.service)?;
        let (after, before) = (
            service.versions.get(&deployment.version)?,
            predecessor(context, service, deployment)?,
        );
        Some(
            after.spec.started() == before.spec.started()
                && (after.scale == before.scale || after.spec.is_compose())
                && !after.images.conflicts_with(&before.images),
        )
    };
    deployment.actions().any(|it| is_restart(it) != Some(true))
}

/// Returns the change that undoes an ended deployment. The services that it created keep their volumes.
fn reversal(context: Context<'_>, group: &Path, deployment: &Deployment) -> Result<Change, Error> {
    let (undoes, state) = (Some(deployment.id), context.state);
    let mut change = Change { keeps_volumes: true, undoes, ..Change::default() };
    for action in deployment.actions() {
        let id = &action.service;
        let version = match action.kind {
            ActionKind::Start => {
                change.deleted.extend(state.service(id).map(|it| it.id.clone()));
                continue;
            }
            ActionKind::Stop => {
                let archived = state.archive.get(id).filter(|it| it.deployment == deployment.id);
                archived.map(|it| &it.version).filter(|it| context.may_view_at(id, &it.spec))
            }
            ActionKind::Scale | ActionKind::Restart => {
                predecessor(context, context.any_service(id)?, deployment)
            }
        };
        let version = version.ok_or_else(|| {
            Error::Conflict(format!(
                "{id} has no earlier version on record; deploy the earlier definition instead"
            ))
        })?;
        change.services.push(Intent::version(id, version));
    }
    if change.services.is_empty() && state.services_in(group).count() == change.deleted.len() {
        return Err(Error::Conflict(
            "its latest deployment created all of its services; remove those instead".into(),
        ));
    }
    Ok(change)
}
