//! The routes that change several services of a group in one deployment.

use routes::types::{ControlGroup, DefineGroup};
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request, Source};
use scheduler_core::model::{Path, PathError, Service};
use scheduler_core::releases::running_steps;
use scheduler_core::services::Change;

use super::{Route, containers, undo};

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

fn roll_back(reader: &mut Reader<'_>, request: &Request, id: &str) -> Result<Intent, Error> {
    undo::roll_back(reader.context, request, &group(reader.context, id)?)
}
