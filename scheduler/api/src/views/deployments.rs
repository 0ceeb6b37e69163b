//! Renders deployments.

use routes::types::{self, DeploymentState};
use scheduler_admission::json::timestamp;
use scheduler_core::model::{Action, ActionKind, Deployment, Outcome};

pub(crate) fn kind(kind: ActionKind) -> types::ActionKind {
    match kind {
        ActionKind::Start => types::ActionKind::Start,
        ActionKind::Scale => types::ActionKind::Scale,
        ActionKind::Restart => types::ActionKind::Restart,
        ActionKind::Stop => types::ActionKind::Stop,
    }
}

/// Renders a running or ended deployment with its outcome.
pub(crate) fn outcome(deployment: &Deployment) -> types::Deployment {
    let (state, successor, cause) = match deployment.outcome.as_ref().map(|(_, outcome)| outcome) {
        None => (DeploymentState::Running, None, None),
        Some(Outcome::Succeeded) => (DeploymentState::Succeeded, None, None),
        Some(Outcome::Cancelled) => (DeploymentState::Cancelled, None, None),
        Some(Outcome::RolledBack(by)) => (DeploymentState::RolledBack, Some(*by), None),
        Some(Outcome::Superseded(by)) => (DeploymentState::Superseded, Some(*by), None),
        Some(Outcome::Failed { service, cause, rollback }) => {
            (DeploymentState::Failed, *rollback, Some((service, cause)))
        }
    };
    let action =
        |it: &Action| types::Action { service: it.service.to_string(), action: kind(it.kind) };
    types::Deployment {
        id: deployment.id.to_string(),
        version: timestamp(deployment.version),
        author: deployment.author.as_ref().map(ToString::to_string),
        state,
        cause: cause.map(|(service, cause)| format!("{service}: {cause}")),
        failed_service: cause.map(|(service, _)| service.to_string()),
        successor: successor.map(|it| it.to_string()),
        rollback_of: deployment.rollback_of.map(|it| it.to_string()),
        ended_at: deployment.outcome.as_ref().map(|(at, _)| timestamp(*at)),
        current_step: deployment.started_steps,
        total_steps: deployment.steps.len(),
        actions: deployment.actions().map(action).collect(),
    }
}
