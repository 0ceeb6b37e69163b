//! Renders deployments.

use scheduler_core::model::{Action, ActionKind, Deployment, Kind, Outcome};
use serde_json::{Value, json};

use super::{Context, services};
use crate::json::{Fields, timestamp};

pub(crate) fn step(actions: &[Action]) -> Value {
    json!({"actions": actions.iter().map(action).collect::<Value>()})
}

fn action(action: &Action) -> Value {
    let (noun, key) =
        if action.service_kind == Kind::App { ("Application", "app") } else { ("Pod", "pod") };
    json!({"action": format!("{}{noun}", verb(action.kind)), key: action.service.as_str()})
}

pub(crate) fn verb(kind: ActionKind) -> &'static str {
    match kind {
        ActionKind::Start => "Start",
        ActionKind::Scale => "Scale",
        ActionKind::Restart => "Restart",
        ActionKind::Stop => "Stop",
    }
}

/// Renders the plan that events carry.
pub(crate) fn plan(deployment: &Deployment) -> Value {
    let steps: Value = deployment.steps.iter().map(|it| step(it)).collect();
    json!({"id": deployment.id.to_string(), "version": timestamp(deployment.version), "steps": steps})
}

/// Renders a running deployment as Marathon does.
pub(crate) fn running(deployment: &Deployment) -> Value {
    let affected = |kind| {
        deployment
            .actions()
            .filter(|it| it.service_kind == kind)
            .map(|it| it.service.as_str())
            .collect::<Value>()
    };
    let current =
        deployment.actions().filter(|it| deployment.pending.contains(&it.service)).map(|it| {
            let mut action = action(it);
            action.set("readinessCheckResults", json!([]));
            action
        });
    let mut rendered = plan(deployment);
    rendered.set("affectedApps", affected(Kind::App));
    rendered.set("affectedPods", affected(Kind::Pod));
    rendered.set("currentActions", current.collect::<Value>());
    rendered.set("currentStep", deployment.started_steps);
    rendered.set("totalSteps", deployment.steps.len());
    rendered
}

/// Renders a running or ended deployment with its outcome.
pub(crate) fn outcome(deployment: &Deployment) -> Value {
    let (state, successor, cause) = match deployment.outcome.as_ref().map(|(_, outcome)| outcome) {
        None => ("running", None, None),
        Some(Outcome::Succeeded) => ("succeeded", None, None),
        Some(Outcome::Cancelled) => ("cancelled", None, None),
        Some(Outcome::RolledBack(by)) => ("rolled-back", Some(*by), None),
        Some(Outcome::Superseded(by)) => ("superseded", Some(*by), None),
        Some(Outcome::Failed { service, cause, rollback }) => {
            ("failed", *rollback, Some(format!("{service}: {cause}")))
        }
    };
    let action = |it: &Action| json!({"service": it.service.as_str(), "action": verb(it.kind).to_lowercase()});
    json!({
        "id": deployment.id.to_string(),
        "version": timestamp(deployment.version),
        "state": state,
        "cause": cause,
        "successor": successor.map(|it| it.to_string()),
        "rollbackOf": deployment.rollback_of.map(|it| it.to_string()),
        "endedAt": deployment.outcome.as_ref().map(|(at, _)| timestamp(*at)),
        "currentStep": deployment.started_steps,
        "totalSteps": deployment.steps.len(),
        "actions": deployment.actions().map(action).collect::<Value>(),
    })
}

/// Adds the progress of the services that the current step waits for.
pub(crate) fn progress(context: Context<'_>, deployment: &Deployment) -> Value {
    let pending = deployment.pending.iter().filter(|_| deployment.outcome.is_none());
    let pending = pending.filter_map(|id| context.state.services.get(id));
    let mut rendered = outcome(deployment);
    rendered.set("pending", services::summaries(context, pending).collect::<Value>());
    rendered
}
