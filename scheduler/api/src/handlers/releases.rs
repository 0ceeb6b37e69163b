//! The routes that list, start and roll back the releases of a project.

use routes::types::{DefineGroup, DefineRelease, Releases, RollBackRelease};
use scheduler_admission::permissions::{check_change_path, is_administrator};
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request, secrets};
use scheduler_core::model::releases::{self, Kind};
use scheduler_core::model::{Path, PathError, project_of_job};
use scheduler_core::releases::Choice;
use scheduler_core::services::{Command, Proposal};

use super::{Route, closing, groups, jobs, projects, undo};
use crate::views::releases::release;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::query(routes::RELEASES, list),
        Route::change(routes::START_RELEASE, start),
        Route::change(routes::ROLL_BACK_RELEASE, roll_back),
    ]
}

fn project(id: &str) -> Result<Path, Error> {
    let project: Path =
        id.parse().map_err(|error: PathError| Error::invalid("/id", error.to_string()))?;
    if project.is_root() {
        Err(Error::invalid("/id", "must not be the root group"))
    } else {
        Ok(project)
    }
}

fn list(context: Context<'_>, request: &Request, id: &str) -> Result<Releases, Error> {
    let project = project(id)?;
    let wanted = request.parameters("number").last().map(str::parse::<u64>).transpose();
    let wanted = wanted.map_err(|_| {
        Error::BadRequest("Invalid parameter 'number': expected the number of a release".into())
    })?;
    let selected = context
        .state
        .releases_of(Some(&project))
        .filter(|own| wanted.is_none_or(|number| number == own.number));
    let visible = selected.filter(|own| context.may_view_release(&project, own));
    let mut releases: Vec<_> = visible.map(|own| release(context, &project, own)).collect();
    releases.reverse();
    Ok(Releases { releases })
}

fn start(
    reader: &mut Reader<'_>,
    request: &Request,
    id: &str,
    mut body: DefineRelease,
) -> Result<Intent, Error> {
    let (context, project) = (reader.context, project(id)?);
    context.authorize_releases(&project)?;
    if body.services.len() + body.remove.len() + body.jobs.len() + body.remove_jobs.len() == 0 {
        return Err(Error::invalid("/services", "must not be empty"));
    }
    if body.snapshot && !is_administrator(context.permissions) {
        check_change_path(context.permissions, project.as_str()).map_err(Error::Forbidden)?;
        context
            .state
            .platform
            .backups
            .check_allowance(project.as_str(), context.view.now)
            .map_err(Error::Conflict)?;
    }
    if !body.secrets.is_empty() {
        return Err(Error::invalid("/secrets", "must be in JSON without a byte order mark"));
    }
    let checkout = projects::checkout(context, request, &project)?;
    let mut contents = secrets::contents_of(context, request)?;
    contents.commands.extend(projects::isolation(context, &project, body.isolated)?);
    closing::apply(context, request, &project, &mut body)?;
    reader.origin = scheduler_admission::StatedOrigin::Compose;
    let change = groups::read(
        reader,
        request,
        &project,
        DefineGroup { services: body.services, remove: body.remove },
    )?;
    let removed_jobs = body.remove_jobs.iter().map(|name| Ok(context.job(name)?.name.clone()));
    let own = releases::Request {
        services: change.services,
        renewed: change.treatments.into_keys().collect(),
        removed: change.deleted,
        jobs: jobs::read_all(reader, &request.body, body.jobs),
        removed_jobs: removed_jobs.collect::<Result<_, Error>>()?,
        takes_snapshot: body.snapshot,
        interrupts: body.interrupt,
        ..releases::Request::default()
    };
    let services = own
        .services
        .iter()
        .map(|service| &service.id)
        .chain(&own.removed)
        .map(|id| (id.as_str(), id.parent()));
    let jobs = own
        .jobs
        .iter()
        .map(|(name, _)| name)
        .chain(&own.removed_jobs)
        .map(|name| (&**name, project_of_job(name)));
    if let Some((name, _)) =
        services.chain(jobs).find(|(_, group)| group.as_ref() != Some(&project))
    {
        return Err(Error::invalid("/id", format!("{name} is not directly in {project}")));
    }
    Ok(intent(Proposal {
        source: request.release_parts().and_then(|parts| parts.source.clone()),
        force: request.flag("force", false)?,
        contents,
        checkout,
        ..Proposal::new(project, Kind::Up, own)
    }))
}

fn roll_back(
    reader: &mut Reader<'_>,
    request: &Request,
    id: &str,
    body: RollBackRelease,
) -> Result<Intent, Error> {
    let (context, project) = (reader.context, project(id)?);
    context.authorize_releases(&project)?;
    projects::checkout(context, request, &project)?;
    let with_data = body.with_data || body.snapshot_of.is_some();
    if with_data {
        check_change_path(context.permissions, project.as_str()).map_err(Error::Forbidden)?;
    }
    let choice = Choice {
        to: body.to,
        with_data,
        snapshot_of: body.snapshot_of,
        interrupts: body.interrupt,
    };
    let chosen =
        scheduler_core::releases::roll_back(context.state, context.view.now, &project, choice);
    let mut proposal = match chosen.map_err(Error::Conflict)? {
        Some(proposal) => proposal,
        None if with_data => undo::roll_back_with_data(context, &project, body.interrupt)?,
        None => {
            return Ok(Intent {
                body: Body::Release,
                ..undo::roll_back(context, request, &project)?
            });
        }
    };
    // A principal may roll back definitions whose secrets it may not set.
    proposal.contents.commands.retain(|command| {
        matches!(command, platform_state::Command::Secrets(own) if secrets::authorize(context.permissions, own).is_ok())
    });
    Ok(intent(proposal))
}

fn intent(proposal: Proposal) -> Intent {
    Intent::services(Command::StartRelease(Box::new(proposal)), 200, Body::Release)
}
