//! Finds the tasks and containers that mount a volume.

use std::collections::BTreeSet;

use agent_containers::replicas::Replicas;
use agent_core::state::{State, Task};
use agent_model::keys::TaskKey;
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

/// Returns the task that runs in a volume's replica. The launch message of an adopted container names no replica.
fn replica_task(state: &State, replicas: &Replicas, volume: &Volume) -> Option<TaskKey> {
    let container_id = replicas.user_of(&volume.id)?;
    let (key, _) = state.executors.iter().find(|(_, it)| it.container_id == container_id)?;
    state.task_in(key, &container_id)
}

/// Returns whether a task or an executor has the volume.
pub(crate) fn is_used(state: &State, replicas: &Replicas, volume: &Volume) -> bool {
    let in_replica = replica_task(state, replicas, volume);
    let mut running = state.tasks.iter().filter(|(_, task)| !task.is_terminal());
    running.any(|(key, task)| in_replica.as_ref() == Some(key) || mounts(task, volume))
        || state.executors.values().any(|it| !it.has_ended && includes(&it.info.resources, volume))
}

/// Lists the containers of the executors that have one of the volumes, each with the id of its task if it has one.
pub(super) fn containers(
    state: &State,
    replicas: &Replicas,
    volumes: &[Volume],
) -> BTreeSet<(String, Option<String>)> {
    let in_replicas: Vec<TaskKey> =
        volumes.iter().filter_map(|it| replica_task(state, replicas, it)).collect();
    let tasks = state.tasks.iter().filter(|(key, task)| {
        !task.is_terminal()
            && (in_replicas.contains(key) || volumes.iter().any(|it| mounts(task, it)))
    });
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
