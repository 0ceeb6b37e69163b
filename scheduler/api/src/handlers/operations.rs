//! The routes that list, show and cancel operations, and what all submissions have in common.

use protocol::access::Action;
use routes::types::{self, Operations, StartBackup};
use scheduler_admission::permissions::{check_administrator, check_change_path, is_administrator};
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request};
use scheduler_core::model::operations::{Backup, Id, Operation, Submission, Target, Work};
use scheduler_core::model::releases::{Kind, Release};
use scheduler_core::model::{Path, PathError};
use scheduler_core::services::Command;

use super::Route;
use crate::views::operations as views;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::query(routes::OPERATIONS, list),
        Route::get(routes::OPERATION, show),
        Route::action(routes::CANCEL_OPERATION, |reader, _, id| cancel(reader.context, id)),
        Route::change(routes::START_BACKUP, |reader, request, _, body| {
            back_up(reader, request, &body)
        }),
    ]
}

/// Returns the intent that starts an operation. The caller has authorized it.
pub(super) fn submit(request: &Request, work: Work) -> Intent {
    let digest = request.parameters("plan").last().map(Into::into);
    let command = Command::StartOperation(Box::new(Submission { work, digest }));
    Intent::services(command, 200, Body::Operation)
}

enum Found<'a> {
    Operation(&'a Operation),
    Release(Path, &'a Release),
}

/// Finds an operation or a release that the principal may view.
fn find<'a>(context: Context<'a>, id: &str) -> Result<Found<'a>, Error> {
    let found = match id.parse() {
        Ok(Id::Number(number)) => {
            let operation = context.state.operations.get(number);
            operation.filter(|own| views::may_view(context, own)).map(|own| Found::Operation(own))
        }
        Ok(Id::Release(project, number)) => {
            let release = context.state.projects.get(&project).and_then(|own| own.get(number));
            let visible = release.filter(|own| context.may_view_release(&project, own));
            visible.map(|release| Found::Release(project, release))
        }
        Err(()) => None,
    };
    found.ok_or_else(|| Error::NotFound(format!("Operation '{id}' does not exist")))
}

fn list(context: Context<'_>, request: &Request, _: &str) -> Result<Operations, Error> {
    let (all, is_all) = (&context.state.operations, request.flag("all", false)?);
    let own = all.running.values().chain(all.ended.iter().filter(|_| is_all));
    let mut operations: Vec<_> = own
        .filter(|operation| views::may_view(context, operation))
        .map(|operation| (operation.at, views::summary(context, operation)))
        .collect();
    for (project, history) in &context.state.projects {
        let releases = history.all().filter(|release| {
            (is_all || release.stage.is_active())
                && release.kind != Kind::Found
                && context.may_view_release(project, release)
        });
        operations.extend(releases.map(|own| (own.at, views::release_summary(project, own))));
    }
    operations.sort_by_key(|(at, _)| *at);
    Ok(Operations { operations: operations.into_iter().rev().map(|(_, own)| own).collect() })
}

fn show(context: Context<'_>, id: &str) -> Result<types::Operation, Error> {
    Ok(match find(context, id)? {
        Found::Operation(operation) => views::operation(context, operation),
        Found::Release(project, release) => views::release(context, &project, release),
    })
}

fn cancel(context: Context<'_>, id: &str) -> Result<Intent, Error> {
    let rights = context.permissions;
    let id = match find(context, id)? {
        Found::Release(project, release) => {
            context.authorize_releases(&project)?;
            Id::Release(project, release.number)
        }
        Found::Operation(operation) => {
            let is_author =
                operation.author.is_some() && operation.author.as_deref() == rights.principal();
            match &operation.target {
                Target::Cluster => check_administrator(rights),
                Target::Node(_) => rights.check(Action::ChangeQuorum, None),
                Target::Agent { .. } if matches!(operation.work, Work::Retirement(_)) => {
                    rights.check(Action::MarkAgentsGone, None)
                }
                Target::Agent { .. } => rights.check(Action::ReactivateAgents, None),
                Target::Path(path) if is_author && context.authorize_path(path).is_ok() => Ok(()),
                Target::Path(path) => check_change_path(rights, path.as_str()),
            }
            .map_err(Error::Forbidden)?;
            Id::Number(operation.number)
        }
    };
    Ok(Intent::services(Command::CancelOperation(id), 204, Body::Empty))
}

fn back_up(reader: &Reader<'_>, request: &Request, body: &StartBackup) -> Result<Intent, Error> {
    let context = reader.context;
    let path = body.path.as_deref().map(str::parse::<Path>).transpose();
    let path = path.map_err(|error: PathError| Error::invalid("/path", error.to_string()))?;
    let path = path.as_ref().map_or("", |path| path.as_str().trim_end_matches('/'));
    check_change_path(context.permissions, path).map_err(Error::Forbidden)?;
    if !is_administrator(context.permissions) {
        let backups = &context.state.platform.backups;
        backups.check_allowance(path, context.view.now).map_err(Error::Conflict)?;
    }
    Ok(submit(request, Work::Backup(Backup::new(path.into()))))
}
