//! State transitions of tasks and executors that several events share.

use std::sync::Arc;

use bytes::Bytes;

use super::{Executor, Task};
use crate::id::{AgentId, ExecutorId, ExecutorKey, FrameworkId, TaskId, TaskKey};
use crate::state::State;
use crate::status::{Status, TaskState};

impl Task {
    /// Returns whether the task occupies its resources: it is neither terminal nor unreachable.
    pub fn holds(&self) -> bool {
        holds(self.state)
    }

    /// Returns whether a terminal status has been forwarded to the framework. The terminal state can be known earlier,
    /// because agents report their latest state while earlier updates are unacknowledged.
    pub(crate) fn has_terminal_status(&self) -> bool {
        self.statuses.last().is_some_and(|status| status.state.is_terminal())
    }
}

fn holds(state: TaskState) -> bool {
    !state.is_terminal() && state != TaskState::Unreachable
}

/// Returns the status without `data`, as the task's history stores it.
fn stripped(status: &Arc<Status>) -> Arc<Status> {
    if status.data.is_empty() {
        return status.clone();
    }
    Arc::new(Status { data: Bytes::new(), ..Status::clone(status) })
}

impl State {
    /// Returns a framework's tasks that are not completed.
    pub fn tasks_of(&self, framework: FrameworkId) -> impl Iterator<Item = &Arc<Task>> {
        let first = TaskKey { framework, task: TaskId::from("") };
        self.tasks
            .range(first..)
            .take_while(move |(key, _)| key.framework == framework)
            .map(|(_, task)| task)
    }

    /// Returns the custom executors of one agent.
    pub fn executors_on(&self, agent: AgentId) -> impl Iterator<Item = &Arc<Executor>> {
        let first =
            ExecutorKey { agent, framework: FrameworkId(0), executor: ExecutorId::from("") };
        self.executors
            .range(first..)
            .take_while(move |(key, _)| key.agent == agent)
            .map(|(_, executor)| executor)
    }

    /// Returns whether a task can occupy its resources. An unreachable task that its agent did not report at
    /// re-registration cannot if they have been reallocated since.
    pub(crate) fn may_return(&self, task: &Task) -> bool {
        let agent = self.agents.get(&task.agent);
        task.holds() || agent.is_some_and(|agent| agent.has_free(&task.resources))
    }

    /// Moves a task to the state `latest`, records `status` and updates the resource accounting. Returns the updated
    /// task, and whether the status differs from the previous one in state or health.
    pub(crate) fn advance(
        &mut self,
        key: &TaskKey,
        status: &Arc<Status>,
        latest: TaskState,
    ) -> Option<(Arc<Task>, bool)> {
        let entry = self.tasks.get_mut(key)?;
        let task = Arc::make_mut(entry);
        let summary = |status: &Arc<Status>| (status.state, status.healthy);
        let has_changed = task.statuses.last().map(summary) != Some(summary(status));
        let before = std::mem::replace(&mut task.state, latest);
        match task.statuses.last_mut() {
            Some(last) if last.state == status.state => *last = stripped(status),
            _ => {
                task.statuses.reserve_exact(1);
                task.statuses.push(stripped(status));
            }
        }
        if status.update.is_some() {
            task.pending = Some(status.clone());
        }
        let task = entry.clone();
        match (holds(before), holds(latest)) {
            (true, false) => {
                self.release_used(task.agent, key.framework, &task.role, &task.resources);
            }
            (false, true) => {
                self.occupy(task.agent, key.framework, &task.role, &task.resources);
            }
            (true, true) | (false, false) => {}
        }
        // A task reported as lost to a framework that is not partition-aware is counted as lost.
        let is_lost = latest == TaskState::Unreachable && status.state == TaskState::Lost;
        if (latest.is_terminal() && !before.is_terminal()) || (is_lost && before != latest) {
            let end = if is_lost { status.state } else { latest };
            *self.ended.entry((end, status.source, status.reason)).or_default() += 1;
            self.count_end(key.framework, end);
        }
        Some((task, has_changed))
    }

    /// Moves a task to its framework's completed tasks.
    pub(crate) fn complete_task(&mut self, key: &TaskKey) {
        let Some(mut task) = self.tasks.remove(key) else {
            return;
        };
        if let Some(agent) = self.agent_mut(task.agent) {
            agent.tasks.remove(key);
        }
        self.note_emptied(task.agent);
        let (now, retention) = (self.cluster.now, self.cluster.retention);
        let changed = Arc::make_mut(&mut task);
        changed.pending = None;
        changed.completed_at = Some(now);
        self.note_history(now, retention.completed_task_age_ms);
        let keep = retention.completed_tasks_per_framework as usize;
        if let Some(framework) = self.framework_mut(key.framework) {
            framework.supersede_rejections(&key.task);
            framework.completed.push_back(task);
            while framework.completed.len() > keep {
                framework.completed.pop_front();
            }
        }
    }

    /// Removes an executor and frees its resources.
    pub(crate) fn end_executor(&mut self, key: &ExecutorKey) -> Option<Arc<Executor>> {
        let executor = self.executors.remove(key)?;
        if executor.holds {
            self.release_used(key.agent, key.framework, &executor.role, &executor.resources);
        }
        Some(executor)
    }

    /// Releases the resources of an unreachable agent's executors.
    pub(crate) fn suspend_executors(&mut self, agent: AgentId) {
        self.hold_executors(agent, false);
    }

    /// Allocates the resources of a re-registered agent's executors again.
    pub(crate) fn restore_executors(&mut self, agent: AgentId) {
        self.hold_executors(agent, true);
    }

    fn hold_executors(&mut self, agent: AgentId, hold: bool) {
        let executors: Vec<_> = self.executors_on(agent).cloned().collect();
        for executor in executors.into_iter().filter(|executor| executor.holds != hold) {
            let key = &executor.key;
            if hold {
                self.occupy(agent, key.framework, &executor.role, &executor.resources);
            } else {
                self.release_used(agent, key.framework, &executor.role, &executor.resources);
            }
            if let Some(executor) = self.executors.get_mut(key) {
                Arc::make_mut(executor).holds = hold;
            }
        }
    }
}
