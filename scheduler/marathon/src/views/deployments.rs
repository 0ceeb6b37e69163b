//! Renders deployments.

use scheduler_admission::Context;
use scheduler_core::model::{Action, ActionKind, Deployment, Kind};
use serde_json::{Value, json};

use scheduler_admission::json::{Fields, timestamp};

/// Renders the actions of one step.
pub fn step(actions: &[Action]) -> Value {
    json!({"actions": actions.iter().map(action).collect::<Value>()})
}

fn action(action: &Action) -> Value {
    let (noun, key) =
        if action.service_kind == Kind::App { ("Application", "app") } else { ("Pod", "pod") };
    json!({"action": format!("{}{noun}", verb(action.kind)), key: action.service.as_str()})
}

fn verb(kind: ActionKind) -> &'static str {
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
pub(crate) fn running(context: Context<'_>, deployment: &Deployment) -> Value {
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
            let service = context.state.services.get(&it.service);
            let results = service.map(|it| super::checks::readiness_results(context, it));
            action.set("readinessCheckResults", results.unwrap_or_else(|| json!([])));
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
