//! Handles terminated containers, and ends their tasks and executors.

use std::time::Duration;

use agent_model::error_text::error_chain;
use agent_model::exit::{Exit, LimitedResource};
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::launch::LaunchFailure;
use protocol::agents::{ExecutorExited, from_agent};
use protocol::v1;
use protocol::v1::task_status::Reason;

use super::check::kill_cause;
use super::client_container::end_of;
use super::launch::ALLOWANCE_NOTE;
use super::live::Termination;
use super::status::StatusReport;
use super::termination::{command_ended, executor_ended, limit_exceeded, not_launched};
use super::{Effect, Transition};
use crate::state::Executor;
use crate::state::event::Event;

/// Raw wait status of an executor whose exit status is unknown.
pub(super) const UNKNOWN_STATUS: i32 = -1;

impl Transition<'_> {
    pub(super) fn kill_container(&mut self, key: &ExecutorKey, grace: Duration) {
        let Some(executor) = self.state.executors.get(key) else { return };
        for container_id in executor.running_containers() {
            self.effect(Effect::Kill { container_id, grace });
        }
    }

    pub(super) fn container_not_launched(
        &mut self,
        key: &ExecutorKey,
        container_id: &str,
        error: &LaunchFailure,
    ) {
        if self.current(key, container_id).is_none() {
            return;
        }
        let is_cancelled = matches!(error, LaunchFailure::Cancelled);
        if !is_cancelled {
            self.live.counts.container_launch_errors += 1;
            let (executor_id, error) = (&key.executor_id, error_chain(error));
            tracing::warn!(executor_id, error, "cannot launch container");
        }
        let no_exit = Exit::default();
        let preemption = self.killed_by_agent(key, container_id, &no_exit).filter(|_| is_cancelled);
        let termination = match error {
            // Frameworks must not count this as a failure of the task.
            LaunchFailure::Unhealthy(_) => Termination {
                state: self.lost_state(&key.framework_id),
                reason: Reason::GcError,
                message: error_chain(error),
                limitation: None,
            },
            LaunchFailure::DiskFull(_) => Termination {
                state: self.lost_state(&key.framework_id),
                reason: Reason::ContainerLimitationDisk,
                message: error_chain(error),
                limitation: None,
            },
            _ => preemption.unwrap_or_else(|| not_launched(error)),
        };
        match self.state.task_in(key, container_id) {
            Some(task) => self.end_task(key, &task, &termination),
            None => self.end_tasks(key, &termination),
        }
        self.container_ended(
            key,
            container_id,
            &Exit { failure: Some(termination.message), ..no_exit },
        );
    }

    pub(super) fn container_exited(&mut self, key: &ExecutorKey, container_id: &str, exit: &Exit) {
        if self.current(key, container_id).is_none() {
            return;
        }
        let preemption = self.killed_by_agent(key, container_id, exit);
        let mut limit_exceeded = limit_exceeded(exit, self.gone_state(&key.framework_id));
        if let Some(termination) = &mut limit_exceeded
            && exit
                .limitation
                .as_ref()
                .is_some_and(|it| matches!(it.resource, LimitedResource::Memory { .. }))
            && self.state.executors.get(key).is_some_and(|executor| executor.is_command)
        {
            termination.message.push_str(ALLOWANCE_NOTE);
        }
        if let Some(task) = self.state.task_in(key, container_id) {
            self.report_running(&task);
            if let Some(known) = self.state.tasks.get(&task).filter(|known| !known.is_terminal()) {
                let termination = limit_exceeded.or(preemption);
                let mut update = termination
                    .as_ref()
                    .map_or_else(|| command_ended(exit), StatusReport::of_termination);
                let is_killed = termination.is_none() && update.state == v1::TaskState::TaskKilled;
                if let Some(cause) = kill_cause(known).filter(|_| is_killed) {
                    update.message = update.message.map(|message| format!("{cause}; {message}"));
                }
                update.position = exit.position;
                update.accounting = exit.accounting.as_deref().cloned();
                self.report(&task, Some(&key.executor_id), update);
            }
        } else {
            let live = self.live.executors.get(key);
            let explicit = limit_exceeded
                .or(preemption)
                .or_else(|| live.and_then(|live| live.termination.clone()));
            let termination = explicit.unwrap_or_else(|| executor_ended(exit));
            self.end_tasks(key, &termination);
        }
        self.container_ended(key, container_id, exit);
    }

    /// Returns the termination for a container that the agent killed on its own initiative.
    fn killed_by_agent(&self, key: &ExecutorKey, id: &str, exit: &Exit) -> Option<Termination> {
        self.preemption(key, id, exit).or_else(|| self.departure(key, exit))
    }

    /// Handles a terminated container, and terminates its executor unless that has other containers.
    fn container_ended(&mut self, key: &ExecutorKey, container_id: &str, exit: &Exit) {
        self.notify_waiters(key, container_id, end_of(exit));
        self.remove_predecessor(container_id);
        let slot = self.live.containers.remove(container_id).and_then(|live| live.slot);
        self.kill_nested_in(container_id);
        self.keep_slot_or_clean_up(container_id, slot, exit);
        if self.state.executors.get(key).is_some_and(Executor::is_default) {
            self.task_container_ended(key, container_id);
        } else {
            self.end_executor(key, exit.status.unwrap_or(UNKNOWN_STATUS));
        }
    }

    pub(super) fn unfinished(&self, key: &ExecutorKey) -> Vec<TaskKey> {
        let tasks = self.tasks_of(key).into_iter();
        tasks.filter(|(_, task)| !task.is_terminal()).map(|(task, _)| task).collect()
    }

    fn end_tasks(&mut self, key: &ExecutorKey, termination: &Termination) {
        for task in self.unfinished(key) {
            self.end_task(key, &task, termination);
        }
    }

    pub(super) fn end_task(
        &mut self,
        key: &ExecutorKey,
        task: &TaskKey,
        termination: &Termination,
    ) {
        if self.state.tasks.get(task).is_some_and(|known| !known.is_terminal()) {
            self.report(task, Some(&key.executor_id), StatusReport::of_termination(termination));
        }
    }

    pub(super) fn end_executor(&mut self, key: &ExecutorKey, status: i32) {
        let Some(executor) = self.state.executors.get(key) else { return };
        let shared = executor.is_default().then(|| executor.container_id.clone());
        self.live.counts.executors_terminated += 1;
        if !executor.is_command {
            self.send_exited(key, status);
        }
        if let Some(container_id) = shared {
            self.clean_up(container_id);
        }
        self.live.executors.remove(key);
        self.record(Event::ExecutorEnded { executor: key.clone() });
        self.report_stopped(&key.framework_id);
        self.leave_when_empty();
    }

    /// Reports an executor's exit to the master, once. If the message is lost, the next Hello omits the executor.
    pub(super) fn send_exited(&mut self, key: &ExecutorKey, status: i32) {
        if !self.live.is_connected {
            self.live.exits_since_hello.push((key.clone(), status));
            return;
        }
        self.send(from_agent::Message::ExecutorExited(ExecutorExited {
            framework_id: key.framework_id.clone(),
            executor_id: key.executor_id.clone(),
            status,
        }));
    }
}
