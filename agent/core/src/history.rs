//! A bounded history of completed tasks, executors and frameworks, used only by views.

use std::collections::{BTreeMap, VecDeque};

use agent_model::keys::{ExecutorKey, TaskKey};
use prost::Message;
use protocol::v1;
use serde::{Deserialize, Serialize};

use crate::state::apply::PrunedEntries;
use crate::state::wire::Wire;
use crate::state::{Executor, Task};

/// Maximum number of completed executors.
const EXECUTORS: usize = 1_000;
/// Maximum number of completed tasks per executor.
const TASKS: usize = 200;
/// Maximum size of a completed task's `TaskInfo` that is retained in full, in bytes.
const INFO_BYTES_MAX: usize = 4 << 10;
/// Maximum number of completed frameworks.
const FRAMEWORKS: usize = 50;

/// Completed tasks, executors and frameworks.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// Completed tasks of running executors.
    tasks: BTreeMap<ExecutorKey, VecDeque<(TaskKey, Task)>>,
    pub executors: VecDeque<EndedExecutor>,
    pub frameworks: VecDeque<v1::FrameworkInfo>,
}

/// A completed executor with its latest tasks.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EndedExecutor {
    pub key: ExecutorKey,
    pub executor: Executor,
    pub tasks: VecDeque<(TaskKey, Task)>,
}

impl History {
    /// Adds the entries that were pruned from the state.
    pub fn keep(&mut self, pruned: PrunedEntries) {
        for (key, mut task) in pruned.tasks {
            task.info.as_mut().into_iter().for_each(shorten);
            task.statuses.shrink_to_fit();
            task.unacknowledged.shrink_to_fit();
            let Some(executor_id) = task.executor_id.clone() else { continue };
            let executor = ExecutorKey { framework_id: key.framework_id.clone(), executor_id };
            let tasks = self.tasks.entry(executor).or_default();
            push(tasks, (key, task), TASKS);
        }
        for (key, mut executor) in pruned.executors {
            executor.info.data = None;
            let mut tasks = self.tasks.remove(&key).unwrap_or_default();
            tasks.shrink_to_fit();
            push(&mut self.executors, EndedExecutor { key, executor, tasks }, EXECUTORS);
        }
        for framework in pruned.frameworks {
            self.frameworks.retain(|known| known.id != framework.id);
            // Tasks without an executor on this agent are dropped with their framework.
            let id = framework.id.as_ref().map_or("", |id| &id.value);
            self.tasks.retain(|key, _| key.framework_id != id);
            push(&mut self.frameworks, framework, FRAMEWORKS);
        }
    }

    /// Adds older entries, given newest first, up to the limits.
    pub fn prepend(
        &mut self,
        frameworks: impl Iterator<Item = v1::FrameworkInfo>,
        executors: impl Iterator<Item = EndedExecutor>,
    ) {
        for older in frameworks {
            if self.frameworks.len() < FRAMEWORKS
                && self.frameworks.iter().all(|it| it.id != older.id)
            {
                self.frameworks.push_front(older);
            }
        }
        for older in executors {
            let id = &older.executor.container_id;
            match self.executors.iter().position(|it| it.executor.container_id == *id) {
                // The older entry also has the tasks that completed before a compaction.
                Some(index) => self.executors[index] = older,
                None if self.executors.len() < EXECUTORS => self.executors.push_front(older),
                None => break,
            }
        }
    }

    /// Keeps only the entries that pass the predicates.
    pub fn retain(
        &mut self,
        framework: impl Fn(&v1::FrameworkInfo) -> bool,
        executor: impl Fn(&ExecutorKey) -> bool,
        task: impl Fn(&TaskKey, &Task) -> bool,
    ) {
        self.frameworks.retain(framework);
        self.executors.retain(|ended| executor(&ended.key));
        let of_ended = self.executors.iter_mut().map(|ended| &mut ended.tasks);
        for tasks in of_ended.chain(self.tasks.values_mut()) {
            tasks.retain(|(key, ended)| task(key, ended));
        }
    }

    /// Returns the completed tasks of a running executor, oldest first.
    pub fn tasks_of(&self, executor: &ExecutorKey) -> impl Iterator<Item = &(TaskKey, Task)> {
        self.tasks.get(executor).into_iter().flatten()
    }
}

/// Drops the fields that no view shows, and large fields.
fn shorten(info: &mut Wire<v1::TaskInfo>) {
    info.data = None;
    if info.encoded_len() > INFO_BYTES_MAX {
        let command = info.command.take();
        let user = command.and_then(|command| command.user);
        info.command = Some(v1::CommandInfo { user, ..v1::CommandInfo::default() });
        (info.executor, info.container, info.labels) = (None, None, None);
        (info.health_check, info.check, info.discovery) = (None, None, None);
    }
}

fn push<T>(queue: &mut VecDeque<T>, item: T, limit: usize) {
    if queue.len() == limit {
        queue.pop_front();
    }
    queue.push_back(item);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ended(number: usize) -> PrunedEntries {
        let task = Task { executor_id: Some("e".to_owned()), ..Task::default() };
        let key = TaskKey { framework_id: "f".to_owned(), task_id: number.to_string() };
        PrunedEntries { tasks: vec![(key, task)], ..PrunedEntries::default() }
    }

    #[test]
    fn only_the_latest_tasks_are_retained() {
        let mut history = History::default();
        for number in 0..TASKS + 10 {
            history.keep(ended(number));
        }
        let executor = ExecutorKey { framework_id: "f".to_owned(), executor_id: "e".to_owned() };
        assert_eq!(history.tasks_of(&executor).count(), TASKS);
        let first = history.tasks_of(&executor).next().expect("kept");
        assert_eq!(first.0.task_id, "10");
    }
}
