//! Applies an event to the state. This cannot fail: an inapplicable event changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use agent_model::error_text::shorten;
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::volume::Volume;
use protocol::v1;
use protocol::v1::task_status::{Reason, Source};
use task_launch::TaskReport;

use super::event::{ClientContainerChange, Event, GroupLaunched, TaskLaunched};
use super::wire::Wire;
use super::{ClientContainer, Executor, Identity, STATUS_LIMIT, State, Task};

/// The entries that an event removed from the state. The history may retain them.
#[derive(Debug, Default, PartialEq)]
pub struct PrunedEntries {
    pub tasks: Vec<(TaskKey, Task)>,
    pub executors: Vec<(ExecutorKey, Executor)>,
    pub frameworks: Vec<v1::FrameworkInfo>,
}

/// Applies one event to the state.
#[expect(clippy::too_many_lines, reason = "a few lines for each kind of event")]
pub fn apply(state: &mut State, event: &Event) -> PrunedEntries {
    let mut pruned = PrunedEntries::default();
    match event {
        Event::Started { boot_id, info } => {
            state.boot_id.clone_from(boot_id);
            state.info = Some(info.clone());
        }
        Event::Welcomed { cluster_id, agent_id, term } => {
            let (cluster_id, agent_id) = (cluster_id.clone(), agent_id.clone());
            state.identity = Some(Identity { cluster_id, agent_id });
            state.taken.clone_from(&state.info);
            state.term = state.term.max(*term);
        }
        Event::TaskLaunched(launched) => launch(state, launched),
        Event::GroupLaunched(launched) => launch_group(state, launched),
        Event::LaunchRefused { index, framework, task } => {
            let framework_id = framework_id(framework).to_owned();
            state.frameworks.entry(framework_id).or_insert_with(|| framework.clone());
            note_launch(state, *index, task);
        }
        Event::LaunchPassed { index, task } => note_launch(state, *index, task),
        Event::ContainerReplaced { executor, container_id, task_id } => {
            replace_container(state, executor, container_id, task_id.as_ref());
        }
        Event::TaskContainerEnded { executor, task_id } => {
            end_task_container(state, executor, task_id);
        }
        Event::ContainerPreempted { executor, container_id } => {
            if let Some(executor) = state.executors.get_mut(executor) {
                executor.preempted.insert(container_id.clone());
            }
        }
        Event::GroupDoomed { executor, group } => mark_group_for_kill(state, executor, *group),
        Event::UpdateStored { framework_id, status } => store(state, framework_id, status),
        Event::UpdateAcknowledged { framework_id, task_id } => {
            let task = TaskKey { framework_id: framework_id.clone(), task_id: task_id.clone() };
            acknowledge(state, &task, &mut pruned);
        }
        Event::ExecutorEnded { executor } => {
            if let Some(ended) = state.executors.get_mut(executor) {
                ended.has_ended = true;
                prune_executor(state, executor, &mut pruned);
            }
        }
        Event::ExecutorShutDown { executor, directive_index } => {
            state.last_directive_index = state.last_directive_index.max(*directive_index);
            if let Some(executor) = state.executors.get_mut(executor) {
                executor.is_shut_down = true;
            }
        }
        Event::FrameworkShutDown { framework_id, directive_index } => {
            state.last_directive_index = state.last_directive_index.max(*directive_index);
            shut_framework_down(state, framework_id, &mut pruned);
        }
        Event::FrameworkChanged { framework } => {
            if let Some(known) = state.frameworks.get_mut(framework_id(framework)) {
                known.clone_from(framework);
            }
        }
        Event::ResourcesChanged { total, directive_index, renewed } => {
            state.last_directive_index = state.last_directive_index.max(*directive_index);
            set_total(state, total, renewed, *directive_index);
        }
        Event::VolumesDestroyed { volumes } => {
            state.total.retain(|it| Volume::of(it).is_none_or(|volume| !volumes.contains(&volume)));
            state.renewed.retain(|(volume, _)| !volumes.contains(volume));
        }
        Event::Guest { container_id, change } => {
            change_client_container(state, container_id, change);
        }
        Event::Unregistered => {
            // Reservations and volumes survive a change of the agent id.
            let State { boot_id, info, total, renewed, .. } = std::mem::take(state);
            *state = State { boot_id, info, total, renewed, ..State::default() };
        }
        Event::Gone => state.is_gone = true,
        Event::Compacted(compacted) => state.clone_from(compacted),
    }
    pruned
}

fn change_client_container(state: &mut State, container_id: &str, change: &ClientContainerChange) {
    match change {
        ClientContainerChange::Launched { launch, is_session } => {
            let launch = Wire::clone(launch);
            let client = ClientContainer { launch, is_session: *is_session, end: None };
            state.client_containers.insert(container_id.to_owned(), client);
        }
        ClientContainerChange::Ended(end) => {
            if let Some(client) = state.client_containers.get_mut(container_id) {
                client.end = Some(end.clone());
            }
        }
        ClientContainerChange::Removed => drop(state.client_containers.remove(container_id)),
    }
}

/// Returns the framework's id, or an empty string if unset, which the master never sends.
pub fn framework_id(framework: &v1::FrameworkInfo) -> &str {
    framework.id.as_ref().map_or("", |id| &id.value)
}

fn launch(state: &mut State, launched: &TaskLaunched) {
    let key = begin_executor(
        state,
        &launched.framework,
        (&launched.executor, launched.is_command, &launched.container_id),
    );
    let task = Task { is_command: launched.is_command, ..Task::default() };
    add_task(state, launched.index, &key, &launched.task, task);
}

fn launch_group(state: &mut State, launched: &GroupLaunched) {
    let key = begin_executor(
        state,
        &launched.framework,
        (&launched.executor, false, &launched.container_id),
    );
    for grouped in &launched.tasks {
        let task = Task { group: Some(launched.index), ..Task::default() };
        add_task(state, launched.index, &key, &grouped.task, task);
        let executor = state.executors.get_mut(&key);
        if let (Some(executor), Some(container_id)) = (executor, &grouped.container_id) {
            let task_id = grouped.task.task_id.value.clone();
            executor.containers.insert(task_id, container_id.clone());
        }
    }
}

/// Returns the executor of a launch, and creates it unless it is running.
fn begin_executor(
    state: &mut State,
    framework: &Wire<v1::FrameworkInfo>,
    (info, is_command, container_id): (&Wire<v1::ExecutorInfo>, bool, &str),
) -> ExecutorKey {
    let framework_id = framework_id(framework).to_owned();
    state.frameworks.insert(framework_id.clone(), framework.clone());
    let key = ExecutorKey { framework_id, executor_id: info.executor_id.value.clone() };
    let executor = state.executors.entry(key.clone()).or_insert_with(|| Executor {
        info: info.clone(),
        is_command,
        container_id: container_id.to_owned(),
        tasks: BTreeSet::new(),
        is_shut_down: false,
        has_ended: false,
        containers: BTreeMap::new(),
        preempted: BTreeSet::new(),
        is_silent: true,
    });
    if executor.has_ended {
        // The id is reused in a new container while the previous container's tasks await acknowledgement.
        executor.info.clone_from(info);
        container_id.clone_into(&mut executor.container_id);
        executor.has_ended = false;
        executor.is_shut_down = false;
        executor.preempted.clear();
        executor.is_silent = true;
    }
    key
}

fn add_task(
    state: &mut State,
    index: u64,
    executor: &ExecutorKey,
    info: &Wire<v1::TaskInfo>,
    task: Task,
) {
    let (framework_id, task_id) = (executor.framework_id.clone(), info.task_id.value.clone());
    let key = TaskKey { framework_id, task_id: task_id.clone() };
    note_launch(state, index, &key);
    if let Some(executor) = state.executors.get_mut(executor) {
        executor.tasks.insert(task_id);
    }
    state.launch_count += 1;
    let task = Task {
        info: Some(info.clone()),
        launch_order: state.launch_count,
        executor_id: Some(executor.executor_id.clone()),
        ..task
    };
    state.tasks.insert(key, task);
}

fn end_task_container(state: &mut State, executor: &ExecutorKey, task_id: &str) {
    let Some(executor) = state.executors.get_mut(executor) else { return };
    if let Some(container_id) = executor.containers.remove(task_id) {
        executor.preempted.remove(&container_id);
    }
}

fn replace_container(
    state: &mut State,
    executor: &ExecutorKey,
    container_id: &String,
    task_id: Option<&String>,
) {
    let Some(executor) = state.executors.get_mut(executor) else { return };
    match task_id {
        None => executor.container_id.clone_from(container_id),
        Some(task_id) => {
            executor.containers.insert(task_id.clone(), container_id.clone());
        }
    }
}

/// Stores the total resources, and the directive that created each volume.
fn set_total(
    state: &mut State,
    total: &[Wire<v1::Resource>],
    renewed: &[Volume],
    directive_index: u64,
) {
    state.total = total.to_vec();
    let mut staying: BTreeSet<_> = total.iter().filter_map(|it| Volume::of(it)).collect();
    for volume in renewed {
        staying.remove(volume);
    }
    state.renewed.retain(|(volume, _)| staying.contains(volume));
    state.renewed.extend(renewed.iter().map(|it| (it.clone(), directive_index)));
}

fn mark_group_for_kill(state: &mut State, key: &ExecutorKey, group: u64) {
    let Some(executor) = state.executors.get(key) else { return };
    for task_id in executor.tasks.clone() {
        let key = TaskKey { framework_id: key.framework_id.clone(), task_id };
        if let Some(task) = state.tasks.get_mut(&key)
            && task.group == Some(group)
        {
            task.is_doomed = true;
        }
    }
}

fn note_launch(state: &mut State, index: u64, task: &TaskKey) {
    if index > state.last_launch_index {
        state.last_launch_index = index;
        state.last_launches.clear();
    }
    if index == state.last_launch_index {
        state.last_launches.insert(task.clone());
    }
}

fn store(state: &mut State, framework_id: &str, status: &Wire<v1::TaskStatus>) {
    let task_id = status.task_id.value.clone();
    let key = TaskKey { framework_id: framework_id.to_owned(), task_id };
    let executor_id = status.executor_id.as_ref().map(|id| id.value.clone());
    if let (Some(executor_id), Source::Executor) = (executor_id.clone(), status.source()) {
        let executor = ExecutorKey { framework_id: framework_id.to_owned(), executor_id };
        state.executors.entry(executor).and_modify(|executor| executor.is_silent = false);
    }
    let task = state.tasks.entry(key).or_insert_with(|| Task { executor_id, ..Task::default() });
    if task.statuses.len() == STATUS_LIMIT {
        task.statuses.remove(0);
    }
    if status.reason() == Reason::TaskHealthCheckStatusUpdated {
        task.failures = if status.healthy() { 0 } else { task.failures.saturating_add(1) };
    }
    // The full update is kept until it is acknowledged. Views need only this brief form.
    let mut brief = status.clone();
    brief.data = None;
    brief.message = brief.message.take().map(shorten);
    if let Some(previous) = task.statuses.last_mut()
        && TaskReport::of(previous).checks.is_some()
        && TaskReport::of(status).checks.is_some()
    {
        // Only the latest report of check results is needed.
        previous.labels = None;
    }
    task.statuses.push(brief);
    task.unacknowledged.push(status.clone());
}

fn acknowledge(state: &mut State, key: &TaskKey, pruned: &mut PrunedEntries) {
    let Some(task) = state.tasks.get_mut(key) else { return };
    let Some(status) = task.unacknowledged.take_first() else { return };
    // A task that the agent never ran is pruned with its last update.
    let is_terminated = status.state().is_terminal() || task.info.is_none();
    if is_terminated && task.unacknowledged.is_empty() {
        prune_task(state, key, pruned);
    }
}

fn prune_task(state: &mut State, key: &TaskKey, pruned: &mut PrunedEntries) {
    let Some(task) = state.tasks.remove(key) else { return };
    let executor_id = task.executor_id.clone();
    pruned.tasks.push((key.clone(), task));
    if let Some(executor_id) = executor_id {
        let executor = ExecutorKey { framework_id: key.framework_id.clone(), executor_id };
        if let Some(known) = state.executors.get_mut(&executor) {
            known.tasks.remove(&key.task_id);
        }
        prune_executor(state, &executor, pruned);
    }
    prune_framework(state, &key.framework_id, pruned);
}

fn prune_executor(state: &mut State, key: &ExecutorKey, pruned: &mut PrunedEntries) {
    let is_terminated = |executor: &Executor| executor.has_ended && executor.tasks.is_empty();
    if state.executors.get(key).is_some_and(is_terminated) {
        pruned.executors.extend(state.executors.remove_entry(key));
        prune_framework(state, &key.framework_id, pruned);
    }
}

fn prune_framework(state: &mut State, framework_id: &str, pruned: &mut PrunedEntries) {
    let is_used = state.executors_of(framework_id).next().is_some()
        || state.tasks_of(framework_id).next().is_some();
    if !is_used && let Some(framework) = state.frameworks.remove(framework_id) {
        pruned.frameworks.push(framework.0);
    }
}

fn shut_framework_down(state: &mut State, framework_id: &str, pruned: &mut PrunedEntries) {
    let tasks: Vec<TaskKey> = state.tasks_of(framework_id).map(|(key, _)| key.clone()).collect();
    for key in tasks {
        pruned.tasks.extend(state.tasks.remove_entry(&key));
    }
    let executors: Vec<ExecutorKey> =
        state.executors_of(framework_id).map(|(key, _)| key.clone()).collect();
    for key in executors {
        if let Some(executor) = state.executors.get_mut(&key) {
            executor.tasks.clear();
            executor.is_shut_down = true;
            prune_executor(state, &key, pruned);
        }
    }
    prune_framework(state, framework_id, pruned);
}
