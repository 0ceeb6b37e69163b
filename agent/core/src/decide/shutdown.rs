//! Shuts down executors and frameworks.

use std::time::Duration;

use agent_model::keys::{ExecutorKey, TaskKey};
use protocol::agents::{
    Draining, FrameworkStopped, ShutdownExecutor, ShutdownFramework, from_agent,
};
use protocol::v1::executor::Event as ExecutorEvent;
use protocol::v1::executor::event::Type;

use super::{Effect, Timer, Transition};
use crate::state::Executor;
use crate::state::event::Event;

impl Transition<'_> {
    pub(super) fn shutdown_executor(&mut self, shutdown: &ShutdownExecutor) {
        let executor = ExecutorKey {
            framework_id: shutdown.framework_id.clone(),
            executor_id: shutdown.executor_id.clone(),
        };
        // Its index may be lower than that of a directive that was applied in the meantime.
        if self.state.executors.get(&executor).is_some_and(|known| !known.is_shut_down) {
            let directive_index = self.done_with(shutdown.index);
            self.record(Event::ExecutorShutDown { executor: executor.clone(), directive_index });
            self.end(&executor);
        }
        self.confirm(shutdown.index);
    }

    pub(super) fn shutdown_framework(&mut self, shutdown: &ShutdownFramework) {
        let framework_id = &shutdown.framework_id;
        let is_terminated = |executor: &Executor| executor.has_ended || executor.is_shut_down;
        let is_shut_down = self.state.tasks_of(framework_id).next().is_none()
            && self.state.executors_of(framework_id).all(|(_, executor)| is_terminated(executor));
        self.live.stopping.insert(framework_id.clone());
        if !is_shut_down {
            self.end_framework(framework_id, self.done_with(shutdown.index));
        }
        self.report_stopped(framework_id);
        self.confirm(shutdown.index);
    }

    /// Reports that a framework has stopped, if it has and the leader is waiting for that.
    pub(super) fn report_stopped(&mut self, framework_id: &str) {
        let is_terminated =
            self.state.executors_of(framework_id).all(|(_, executor)| executor.has_ended);
        if (is_terminated || crate::planted("StoppedTooEarly"))
            && self.live.stopping.remove(framework_id)
        {
            let framework_id = framework_id.to_owned();
            self.send(from_agent::Message::FrameworkStopped(FrameworkStopped { framework_id }));
        }
    }

    fn end_framework(&mut self, framework_id: &str, directive_index: u64) {
        let executors: Vec<ExecutorKey> =
            self.state.executors_of(framework_id).map(|(key, _)| key.clone()).collect();
        self.note_shutdown(&executors);
        self.discard_tasks(framework_id, directive_index);
        for executor in executors {
            self.end(&executor);
        }
    }

    /// Discards a framework's tasks with their updates, and marks its executors as shut down.
    pub(super) fn discard_tasks(&mut self, framework_id: &str, directive_index: u64) {
        let tasks: Vec<_> = self.state.tasks_of(framework_id).map(|(key, _)| key.clone()).collect();
        for task in tasks {
            self.live.retries.remove(&task);
        }
        let framework_id = framework_id.to_owned();
        self.record(Event::FrameworkShutDown { framework_id, directive_index });
    }

    /// Starts or cancels draining.
    pub(super) fn drain(&mut self, draining: Draining) {
        self.live.draining = draining;
        let is_ending = |executor: &Executor| executor.is_shut_down && !executor.has_ended;
        let ending = self.state.executors.iter().filter(|(_, executor)| is_ending(executor));
        for (key, executor) in ending {
            let (executor_id, container_id) = (key.clone(), executor.container_id.clone());
            let timer = Timer::Shutdown { executor: executor_id, container_id };
            // The earliest timer applies.
            self.live.timers.set(self.now + self.shutdown_grace(executor), timer);
        }
    }

    /// Asks an executor to shut down, and kills it after its grace period.
    pub(super) fn end(&mut self, key: &ExecutorKey) {
        let Some(executor) = self.state.executors.get(key) else { return };
        if executor.has_ended {
            return;
        }
        let container_id = executor.container_id.clone();
        let grace = self.shutdown_grace(executor);
        if !executor.is_custom() {
            for container_id in executor.running_containers() {
                let live = self.live.containers.entry(container_id.clone()).or_default();
                if live.process.is_none() {
                    live.kill_at_start = Some(grace);
                }
                self.stop_container(key, container_id, grace);
            }
            self.end_if_idle(key);
            return;
        }
        let live = self.live.executors.entry(key.clone()).or_default();
        if !live.has_subscribed {
            // It cannot receive SHUTDOWN. The kill also cancels a pending launch.
            return self.effect(Effect::Kill { container_id, grace: Duration::ZERO });
        }
        if let Some(stream) = live.stream.clone() {
            let event = ExecutorEvent { r#type: Some(Type::Shutdown.into()), ..Default::default() };
            self.send_to_executor(key, &stream, event);
        }
        let timer = Timer::Shutdown { executor: key.clone(), container_id };
        self.live.timers.set(self.now + grace, timer);
    }

    /// Shuts down an executor whose tasks were all killed before it received any.
    pub(super) fn shut_down_if_idle(&mut self, key: &ExecutorKey) {
        let live = self.live.executors.get(key);
        let never_had_any = live.is_some_and(|live| !live.has_received_task);
        if never_had_any && !self.has_work(key) {
            let executor = key.clone();
            self.record(Event::ExecutorShutDown { executor, directive_index: 0 });
            self.end(key);
        }
    }

    fn has_work(&self, key: &ExecutorKey) -> bool {
        let executor = self.state.executors.get(key);
        executor.into_iter().flat_map(|executor| &executor.tasks).any(|task_id| {
            let (framework_id, task_id) = (key.framework_id.clone(), task_id.clone());
            let task = self.state.tasks.get(&TaskKey { framework_id, task_id });
            task.is_some_and(|task| !task.is_terminal())
        })
    }
}
