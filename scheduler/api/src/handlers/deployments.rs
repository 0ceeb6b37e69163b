//! The routes that read and steer deployments.

use routes::types::{DeploymentProgress, Deployments};
use scheduler_admission::{Body, Context, Error, Intent};
use scheduler_core::model::{Outcome, Service, Uuid};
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
    let has_succeeded = matches!(deployment.outcome, Some((_, Outcome::Succeeded)));
    let deployed = deployment
        .actions()
        .take_while(|_| has_succeeded)
        .filter_map(|action| context.state.service(&action.service));
    let deployed = deployed.filter(|service| service.current.at == deployment.version);
    let warnings = deployed.filter_map(|service| port_warning(service)).collect();
    Ok(DeploymentProgress { deployment: outcome(deployment), pending, warnings })
}

fn port_warning(service: &Service) -> Option<String> {
    let ports = service.unopened_ports().join(", ");
    (!ports.is_empty()).then(|| {
        format!("{} accepts no connections on port {ports}; check the number, and that it listens on 0.0.0.0", service.id)
    })
}
