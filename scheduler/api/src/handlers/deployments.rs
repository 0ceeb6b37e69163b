//! The routes that read and steer deployments.

use routes::types::{DeploymentProgress, Deployments};
use scheduler_admission::{Body, Context, Error, Intent};
use scheduler_core::model::Uuid;
use scheduler_core::services::Command;

use super::Route;
use crate::views::deployments::outcome;
use crate::views::services::summaries;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(routes::DEPLOYMENTS, |it, _| Ok(list(it))),
        Route::get(routes::DEPLOYMENT, show),
        Route::action(routes::PROMOTE_DEPLOYMENT, |_, _, id| {
            Ok(Intent::services(Command::Promote(parse(id)?), 204, Body::Empty))
        }),
        Route::action(routes::CANCEL_DEPLOYMENT, |_, _, id| {
            Ok(Intent::services(Command::Cancel(parse(id)?), 204, Body::Empty))
        }),
        Route::action(routes::ROLL_BACK_DEPLOYMENT, |_, _, id| {
            Ok(Intent::services(Command::Rollback(parse(id)?), 200, Body::Deployment))
        }),
    ]
}

fn unknown(id: &str) -> Error {
    Error::NotFound(format!("Deployment {id} does not exist"))
}

fn parse(id: &str) -> Result<Uuid, Error> {
    Uuid::parse(id).ok_or_else(|| unknown(id))
}

fn list(context: Context<'_>) -> Deployments {
    let all = context.state.deployments.values().chain(context.state.finished.iter().rev());
    let visible = all.filter(|it| {
        context.may_view_deployment(it) && (it.actions().next().is_some() || context.may_view_all())
    });
    Deployments { deployments: visible.map(|it| outcome(it)).collect() }
}

fn show(context: Context<'_>, id: &str) -> Result<DeploymentProgress, Error> {
    let found = context.state.deployment(parse(id)?).filter(|it| context.may_view_deployment(it));
    let deployment = found.ok_or_else(|| unknown(id))?;
    let pending = deployment.pending.iter().filter(|_| deployment.outcome.is_none());
    let pending = summaries(context, pending.filter_map(|id| context.state.services.get(id)));
    Ok(DeploymentProgress { deployment: outcome(deployment), pending })
}
