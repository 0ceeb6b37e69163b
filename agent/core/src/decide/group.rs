//! Handles task groups, whose tasks are launched and killed together.

use std::time::Duration;

use agent_model::container_id;
use agent_model::keys::{ExecutorKey, TaskKey};
use protocol::agents::LaunchGroup;
use protocol::v1;
use protocol::v1::task_status::Reason;

use super::launch::{Kind, LaunchRequest, executor_key, task_key};
use super::{Timer, Transition};
use crate::state::Executor;
use crate::state::event::{Event, GroupLaunched, GroupedTask};
use crate::state::wire::Wire;

/// Raw wait status of a default executor that exits because it is idle.
const DONE: i32 = 0;
/// How long a default executor without containers waits for acknowledgements.
const LINGER: Duration = Duration::from_secs(1);

impl Transition<'_> {
    /// Launches a task group. Under a default executor each task starts at once in its own container. A custom executor
    /// receives the group in one event.
    pub(super) fn launch_group(&mut self, launch: LaunchGroup) {
        let LaunchGroup { index, framework, executor, tasks, starts_executor } = launch;
        let (Some(framework), Some(executor)) = (framework, executor) else { return };
        let (framework, executor) = (Wire(framework), Wire(executor));
        let key = executor_key(&framework, &executor);
        if !tasks.iter().any(|task| self.was_launched(index, &task_key(&key, task))) {
            let is_default = executor.r#type() == v1::executor_info::Type::Default;
            let request = LaunchRequest {
                framework: &framework,
                executor: &executor,
                key,
                kind: if is_default { Kind::Default } else { Kind::Custom },
                tasks: tasks.iter().collect(),
                starts_executor: Some(starts_executor),
            };
            match self.rejection(&request) {
                Some((Reason::TaskUnauthorized, message)) => {
                    let rejection = (Reason::TaskGroupUnauthorized, message);
                    self.reject(index, &framework, &request, rejection);
                }
                Some(rejection) => self.reject(index, &framework, &request, rejection),
                None => self.accept_group(index, framework, executor, tasks),
            }
        }
        self.confirm(index);
    }

    fn accept_group(
        &mut self,
        index: u64,
        framework: Wire<v1::FrameworkInfo>,
        executor: Wire<v1::ExecutorInfo>,
        tasks: Vec<v1::TaskInfo>,
    ) {
        let key = executor_key(&framework, &executor);
        let running = self.running(&key).map(|running| running.container_id.clone());
        let is_new = running.is_none();
        let container_id = match running {
            Some(container_id) => container_id,
            None => self.new_container_id(),
        };
        let is_default = executor.r#type() == v1::executor_info::Type::Default;
        let own =
            || is_default.then(|| container_id::within(&container_id, &self.new_container_id()));
        let grouped = |task| GroupedTask { task: Wire(task), container_id: own() };
        let tasks: Vec<GroupedTask> = tasks.into_iter().map(grouped).collect();
        let task_ids: Vec<String> =
            tasks.iter().map(|grouped| grouped.task.task_id.value.clone()).collect();
        let containers: Vec<String> =
            tasks.iter().filter_map(|grouped| grouped.container_id.clone()).collect();
        let launched =
            GroupLaunched { index, framework, executor, container_id: container_id.clone(), tasks };
        self.record(Event::GroupLaunched(Box::new(launched)));
        self.live.executors.entry(key.clone()).or_default();
        if is_default {
            self.share(&key);
            for container_id in containers {
                self.launch_container(&key, &container_id);
            }
        } else if is_new {
            self.launch_container(&key, &container_id);
        } else {
            self.live.resized.insert(key.clone());
            self.deliver(&key, &task_ids);
        }
    }

    /// Handles a terminated task container of a default executor. A failed task kills its group, and the executor
    /// terminates with its last container.
    pub(super) fn task_container_ended(&mut self, key: &ExecutorKey, container_id: &str) {
        let Some(task) = self.state.task_in(key, container_id) else { return };
        let task_id = task.task_id.clone();
        self.record(Event::TaskContainerEnded { executor: key.clone(), task_id });
        self.live.resized.insert(key.clone());
        let state = self.state.tasks.get(&task).map(crate::state::Task::state);
        if state.is_some_and(|state| state != v1::TaskState::TaskFinished) {
            self.kill_group(key, &task);
        }
        self.linger(key);
    }

    /// Delays the exit of an idle default executor briefly, so that the framework receives the terminal updates first.
    fn linger(&mut self, key: &ExecutorKey) {
        let Some(executor) = self.state.executors.get(key) else { return };
        if executor.is_shut_down || executor.tasks.is_empty() {
            self.end_if_idle(key);
        } else if executor.containers.is_empty() {
            let (executor, container_id) = (key.clone(), executor.container_id.clone());
            self.live.timers.set(self.now + LINGER, Timer::Linger { executor, container_id });
        }
    }

    /// Terminates a default executor that has no container.
    pub(super) fn end_if_idle(&mut self, key: &ExecutorKey) {
        let executor = self.state.executors.get(key);
        let is_idle = |executor: &Executor| {
            executor.is_default() && !executor.has_ended && executor.containers.is_empty()
        };
        if executor.is_some_and(is_idle) && self.stop_executor_children(key) {
            self.end_executor(key, DONE);
        }
    }

    /// Terminates an idle default executor once its last terminal update is acknowledged.
    pub(super) fn task_pruned(&mut self, key: &ExecutorKey) {
        if self.state.executors.get(key).is_some_and(|executor| executor.tasks.is_empty()) {
            self.end_if_idle(key);
        }
    }

    /// Kills the other tasks of a group. The decision is checkpointed, because the failed task may be pruned before
    /// they terminate.
    fn kill_group(&mut self, key: &ExecutorKey, task: &TaskKey) {
        let others: Vec<TaskKey> = self
            .unfinished_of_group(key, task)
            .into_iter()
            .filter(|other| self.state.tasks.get(other).is_some_and(|known| !known.is_doomed))
            .collect();
        let group = self.state.tasks.get(task).and_then(|known| known.group);
        let (Some(group), false) = (group, others.is_empty()) else { return };
        self.record(Event::GroupDoomed { executor: key.clone(), group });
        for other in others {
            self.kill_emulated(&other, key, None);
        }
    }

    /// Returns the other non-terminal tasks of a task's group.
    pub(super) fn unfinished_of_group(&self, key: &ExecutorKey, task: &TaskKey) -> Vec<TaskKey> {
        let group_of = |task: &TaskKey| self.state.tasks.get(task).and_then(|known| known.group);
        let Some(group) = group_of(task) else { return Vec::new() };
        let unfinished = self.unfinished(key).into_iter();
        unfinished.filter(|other| other != task && group_of(other) == Some(group)).collect()
    }
}
