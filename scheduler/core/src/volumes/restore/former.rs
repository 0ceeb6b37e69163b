//! Recognizes the frameworks and the writers that the scheduler had in the history that a restore lost.
//!
//! If the backup has no framework, a service can be defined before an agent reports the earlier one. The scheduler then
//! has a new framework, and cannot adopt the tasks of the earlier one.

use std::sync::Arc;

use statemachine::framework::Framework;
use statemachine::task::Task;
use statemachine::{AgentId, FrameworkId, TaskKey};

use crate::host::View;
use crate::model::{Path, State};
use crate::template::Template;
use crate::volumes::group::{find, group_of};
use crate::volumes::holding::locate_at;
use crate::volumes::name::instance_of_task;

/// Returns whether a disconnected framework is described as the scheduler with this name describes its own.
pub(crate) fn resembles(view: View<'_>, name: &str, framework: &Framework) -> bool {
    let found = &framework.description;
    if framework.connection.is_connected() || found.principal.is_some() {
        return false;
    }
    let expected = view.wire.framework(name, &found.user, &found.roles);
    (&found.payload, found.failover_timeout_ms) == (&expected.payload, expected.failover_timeout_ms)
}

/// Lists the scheduler's frameworks other than the current one.
pub(crate) fn former_frameworks(state: &State, view: View<'_>) -> Vec<FrameworkId> {
    let own = state.restored_at.and(state.framework);
    let Some(own) = own.and_then(|it| view.cluster.frameworks.get(&it)) else { return Vec::new() };
    let others = view.cluster.frameworks.values().filter(|it| it.id != own.id);
    let disconnected = others.filter(|it| !it.connection.is_connected());
    let former = disconnected.filter(|it| resembles(view, &view.wire.framework_name(own), it));
    former.map(|it| it.id).collect()
}

/// Lists the tasks of a service in those frameworks that have not terminated.
pub(crate) fn former_tasks<'a>(
    state: &State,
    view: View<'a>,
    service: &Path,
) -> Vec<&'a Arc<Task>> {
    let mut found = Vec::new();
    for framework in former_frameworks(state, view) {
        let prefix = service.task_prefix();
        let tasks = view.cluster.tasks.range(TaskKey { framework, task: prefix.as_str().into() }..);
        let own = tasks
            .take_while(|(key, _)| key.framework == framework && key.task.starts_with(&prefix));
        found.extend(own.map(|(_, task)| task).filter(|it| !it.state.is_terminal()));
    }
    found
}

/// Returns the agent on which a service that a restore has lost uses one of a template's exclusive volumes. It may be
/// the same database under a later name.
pub(crate) fn lost_writer(state: &State, view: View<'_>, template: &Template) -> Option<AgentId> {
    let group = state.restored_at.and_then(|_| group_of(template))?;
    template.group_volumes().filter(|volume| volume.exclusive).find_map(|volume| {
        let holding = locate_at(view.cluster, find(state, &group, &volume.name)?.place())?;
        let (agent, id) = (holding.agent, holding.volumes().next()?.volume_id()?.1.as_bytes());
        let mut tasks = agent.tasks.iter().filter_map(|key| view.cluster.tasks.get(key));
        let is_used = tasks.any(|task| {
            let service = instance_of_task(&task.key.task).map(|(service, ..)| service);
            // Only its launch describes such a task. Every form of that has the volume's unique id.
            service.is_some_and(|service| state.service(&service).is_none())
                && !state.owners.contains_key(&task.key.task)
                && !task.state.is_terminal()
                && task.payload.windows(id.len()).any(|bytes| bytes == id)
        });
        is_used.then_some(agent.id)
    })
}
