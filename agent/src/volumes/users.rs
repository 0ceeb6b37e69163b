//! Finds the tasks and containers that mount a volume.

use std::collections::BTreeSet;

use agent_core::state::{State, Task};
use agent_model::volume::Volume;
use protocol::v1::Resource;
use task_launch::Mount;

fn includes(resources: &[Resource], volume: &Volume) -> bool {
    resources.iter().any(|it| it.disk.is_some() && Volume::of(it).as_ref() == Some(volume))
}

fn mounts(task: &Task, volume: &Volume) -> bool {
    let message = task.message(None);
    message.replica.is_some_and(|it| it.volume == volume.id)
        || message
            .mounts
            .values()
            .any(|it| matches!(it, Mount::Group(group) if group.id == volume.id))
        || task.info.iter().any(|it| includes(&it.resources, volume))
}

/// Returns whether a task or an executor has the volume.
pub(crate) fn is_used(state: &State, volume: &Volume) -> bool {
    state.tasks.values().any(|it| !it.is_terminal() && mounts(it, volume))
        || state.executors.values().any(|it| !it.has_ended && includes(&it.info.resources, volume))
}

/// Lists the containers of the executors that have one of the volumes, each with the id of its task if it has one.
pub(super) fn containers(state: &State, volumes: &[Volume]) -> BTreeSet<(String, Option<String>)> {
    let tasks = state
        .tasks
        .iter()
        .filter(|(_, task)| !task.is_terminal() && volumes.iter().any(|it| mounts(task, it)));
    let keys: BTreeSet<_> = tasks
        .filter_map(|(key, task)| Some((&key.framework_id, task.executor_id.as_ref()?)))
        .collect();
    let mut found = BTreeSet::new();
    for (key, executor) in &state.executors {
        if keys.contains(&(&key.framework_id, &key.executor_id))
            || volumes.iter().any(|it| includes(&executor.info.resources, it))
        {
            for container in executor.running_containers() {
                let task = executor.task_in(key, &container).map(str::to_owned);
                found.insert((container, task));
            }
        }
    }
    found
}
