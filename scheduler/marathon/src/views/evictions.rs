//! Renders the preemptible roles and the evictions.

use protocol::access::Action;
use scheduler_core::model::Eviction;
use serde_json::{Value, json};

use super::Context;
use crate::json::timestamp;

/// Lists the victims of evictions. They belong to any framework, so they are shown only to a principal that may view
/// all tasks.
pub fn victims<'a>(
    context: Context<'_>,
    evictions: impl IntoIterator<Item = &'a Eviction>,
) -> Value {
    let (cluster, permissions) = (context.view.cluster, context.permissions);
    let is_visible =
        permissions.may_all(Action::ViewTasks) && permissions.may_all(Action::ViewFrameworks);
    let victims = evictions
        .into_iter()
        .filter(|_| is_visible)
        .flat_map(|it| it.victims.iter().map(move |victim| (it, victim)));
    victims
        .map(|(eviction, victim)| {
            json!({
                "at": timestamp(eviction.at),
                "taskId": &*victim.task.task,
                "frameworkId": cluster.frameworks.get(&victim.task.framework).map(|it| &*it.wire_id),
                "agentId": cluster.agent_text(eviction.agent),
                "role": &*victim.role,
                "priority": victim.priority,
                "claimant": eviction.claimant.to_string(),
                "message": eviction.explain(victim),
            })
        })
        .collect()
}

pub(crate) fn preemption(context: Context<'_>) -> Value {
    let roles = context
        .state
        .preemptible
        .iter()
        .filter(|(role, _)| context.permissions.may(Action::ViewRoles, Some(role)));
    json!({
        "roles": roles.map(|(role, priority)| json!({"role": &**role, "priority": priority})).collect::<Value>(),
        "evictions": victims(context, context.state.evictions.iter().map(|it| &**it)),
    })
}
