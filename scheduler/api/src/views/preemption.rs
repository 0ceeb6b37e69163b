//! Renders the preemptible roles and the evictions.

use protocol::access::Action;
use routes::types::{PreemptibleRole, Preemption, Victim};
use scheduler_admission::Context;
use scheduler_admission::json::timestamp;
use scheduler_core::model::Eviction;

/// Lists the victims of evictions. They belong to any framework, so they are shown only to a principal that may view
/// all tasks.
pub(crate) fn victims<'a>(
    context: Context<'_>,
    evictions: impl IntoIterator<Item = &'a Eviction>,
) -> Vec<Victim> {
    let (cluster, permissions) = (context.view.cluster, context.permissions);
    if !permissions.may_all(Action::ViewTasks) || !permissions.may_all(Action::ViewFrameworks) {
        return Vec::new();
    }
    let all =
        evictions.into_iter().flat_map(|it| it.victims.iter().map(move |victim| (it, victim)));
    let rendered = all.map(|(eviction, victim)| Victim {
        at: timestamp(eviction.at),
        task_id: victim.task_id(),
        framework_id: cluster
            .frameworks
            .get(&victim.task.framework)
            .map(|it| it.wire_id.to_string()),
        agent_id: cluster.agent_text(eviction.agent),
        role: victim.role.to_string(),
        priority: victim.priority,
        claimant: eviction.beneficiary(),
        message: eviction.explain(victim),
    });
    rendered.collect()
}

pub(crate) fn preemption(context: Context<'_>) -> Preemption {
    let roles = context.state.preemptible.iter();
    let visible = roles.filter(|(role, _)| context.permissions.may(Action::ViewRoles, Some(role)));
    let roles = visible.map(|(role, it)| PreemptibleRole { role: role.to_string(), priority: *it });
    let evictions = victims(context, context.state.evictions.iter().map(|it| &**it));
    Preemption { roles: roles.collect(), evictions }
}
