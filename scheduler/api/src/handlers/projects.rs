//! The routes that read and change the records of a Compose project.

use platform_state::projects::{Command, Home, Record};
use routes::types::{ChangeProject, HostPaths, ProjectRecords};
use scheduler_admission::permissions::{check_administrator, may_change_path};
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request};
use scheduler_core::model::{Path, PathError};
use scheduler_core::releases::check_checkout;
use scheduler_core::services::{self, Checkout};

use super::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::query(routes::PROJECT, show),
        Route::change(routes::CHANGE_PROJECT, change),
        Route::action(routes::DELETE_PROJECT, delete),
    ]
}

pub(super) fn group(id: &str) -> Result<Path, Error> {
    let group: Path =
        id.parse().map_err(|error: PathError| Error::invalid("/id", error.to_string()))?;
    if group.is_root() {
        Err(Error::invalid("/id", "must not be the root group"))
    } else {
        Ok(group)
    }
}

/// Shows a project that the principal may not view like one without records.
fn show(context: Context<'_>, request: &Request, id: &str) -> Result<ProjectRecords, Error> {
    let (group, mut records) = (group(id)?, ProjectRecords::default());
    let stored = context.state.platform.projects.projects.get(group.as_str());
    if let Some(project) = stored.filter(|_| context.may_view_project(group.as_str())) {
        checkout(context, request, &group)?;
        records.isolated = project.is_isolated;
        records.images.clone_from(&project.images);
        for (service, Home { paths, hosts }) in project.homes.clone() {
            records.homes.insert(service, HostPaths { paths, hosts });
        }
    }
    Ok(records)
}

/// Reads the parameter `checkout`, and rejects that of another project.
pub(super) fn checkout(
    context: Context<'_>,
    request: &Request,
    project: &Path,
) -> Result<Option<Checkout>, Error> {
    let Some(text) = request.parameters("checkout").last() else { return Ok(None) };
    let checkout = serde_json::from_str(text)
        .map_err(|error| Error::BadRequest(format!("Invalid parameter 'checkout': {error}")))?;
    check_checkout(context.state, context.view, project, &checkout)?;
    Ok(Some(checkout))
}

/// Returns the command that gives a project this isolation, unless it has it.
pub(super) fn isolation(
    context: Context<'_>,
    group: &Path,
    wanted: Option<bool>,
) -> Result<Option<platform_state::Command>, Error> {
    let stored = context.state.platform.projects.projects.get(group.as_str());
    let Some(is_isolated) = wanted.filter(|it| *it != stored.is_some_and(|own| own.is_isolated))
    else {
        return Ok(None);
    };
    authorize_owner(context, group)?;
    let records = vec![Record::Isolation { is_isolated }];
    Ok(Some(Command::ChangeProject { project: group.as_str().into(), records }.into()))
}

fn change(
    reader: &mut Reader<'_>,
    _: &Request,
    id: &str,
    body: ChangeProject,
) -> Result<Intent, Error> {
    let group = group(id)?;
    reader.context.authorize_path(&group)?;
    let images = body.images.into_iter().map(|(name, digest)| Record::Image { name, digest });
    let stored = |HostPaths { paths, hosts }| Home { paths, hosts };
    let homes = body
        .homes
        .into_iter()
        .map(|(service, home)| Record::Home { service, home: home.map(stored) });
    let isolation = body.isolated.map(|is_isolated| Record::Isolation { is_isolated });
    if isolation.is_some() {
        authorize_owner(reader.context, &group)?;
    }
    Ok(intent(group.as_str(), images.chain(homes).chain(isolation).collect()))
}

/// Requires an operator of the namespace or an administrator, because ACLs give a group no owner.
pub(super) fn authorize_owner(context: Context<'_>, group: &Path) -> Result<(), Error> {
    context.authorize_path(group)?;
    if may_change_path(context.permissions, group.as_str()) {
        return Ok(());
    }
    check_administrator(context.permissions).map_err(Error::Forbidden)
}

fn delete(reader: &mut Reader<'_>, _: &Request, id: &str) -> Result<Intent, Error> {
    let group = group(id)?;
    authorize_owner(reader.context, &group)?;
    let command = Command::DeleteProject { project: group.as_str().into() };
    Ok(Intent::services(services::Command::Platform(command.into()), 204, Body::Empty))
}

fn intent(project: &str, records: Vec<Record>) -> Intent {
    let command = Command::ChangeProject { project: project.into(), records };
    Intent::services(services::Command::Platform(command.into()), 204, Body::Empty)
}
