//! Lookups and state transitions of tasks and executors that several events share.

use std::sync::Arc;

use bytes::Bytes;

use super::State;
use crate::model::effect::Directive;
use crate::model::task::{Executor, NewExecutor, Task, holds};
use crate::types::capability;
use crate::types::id::{AgentId, ExecutorId, ExecutorKey, FrameworkId, Role, TaskId, TaskKey};
use crate::types::status::{Status, TaskState};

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
            self.note_emptied(task.agent);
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

    /// Adds a task to the state and allocates its resources.
    pub(crate) fn add_task(&mut self, mut task: Task) -> Arc<Task> {
        self.share_with_neighbor(&mut task);
        if task.holds() {
            self.occupy(task.agent, task.key.framework, &task.role, &task.resources);
        }
        let task = Arc::new(task);
        self.tasks.insert(task.key.clone(), task.clone());
        if let Some(agent) = self.agent_mut(task.agent) {
            agent.tasks.insert(task.key.clone());
        }
        task
    }

    /// Reuses the allocations of a task with an adjacent id, which is usually an instance of the same
    /// application. Unlike an intern table, this needs no eviction.
    fn share_with_neighbor(&self, task: &mut Task) {
        let matches = |(_, it): &(&TaskKey, &Arc<Task>)| it.resources.is_identical(&task.resources);
        let previous = self.tasks.get_prev(&task.key).filter(matches);
        let Some((_, neighbor)) =
            previous.or_else(|| self.tasks.get_next(&task.key).filter(matches))
        else {
            task.resources = task.resources.shrunk();
            return;
        };
        task.resources.clone_from(&neighbor.resources);
        if task.role == neighbor.role {
            task.role.clone_from(&neighbor.role);
        }
        if task.executor == neighbor.executor {
            task.executor.clone_from(&neighbor.executor);
        }
    }

    /// Adds an executor that the current event launches, and allocates its resources.
    pub(crate) fn start_executor(&mut self, key: &ExecutorKey, role: &Role, new: &NewExecutor) {
        self.occupy(key.agent, key.framework, role, &new.resources);
        let executor = Executor {
            key: key.clone(),
            role: role.clone(),
            resources: new.resources.clone(),
            shutdown: None,
            launched: self.cluster.events,
            holds: true,
            payload: new.payload.clone(),
        };
        self.executors.insert(key.clone(), Arc::new(executor));
    }

    /// Returns the kill directive for a task, if its framework requested a kill or its agent is draining.
    pub(crate) fn kill_directive(&self, task: &Task) -> Option<Directive> {
        let agent = self.agents.get(&task.agent);
        let drain = agent.and_then(|agent| agent.drain.as_ref()).filter(|drain| drain.runs());
        let evacuates = || {
            self.frameworks.get(&task.key.framework).is_some_and(|framework| {
                framework.description.capabilities.has(capability::framework::EVACUATES_TASKS)
            })
        };
        let is_asked = || self.maintenance.consents.contains_key(&(task.agent, task.key.framework));
        if task.kill.is_none() && (drain.is_none() || evacuates() || is_asked()) {
            return None;
        }
        let given = task.kill.as_ref().map(|kill| kill.policy.clone());
        Some(Directive::Kill {
            framework: task.key.framework,
            task: task.key.task.clone(),
            policy: given.unwrap_or_default(),
            max_grace_ns: drain.and_then(|drain| drain.max_grace_ns),
        })
    }
}
