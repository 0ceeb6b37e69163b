//! Executes the built-in scheduler's orders about [replicas](task_preparation::replica), and reports their data. The
//! containerizer holds their state, so nothing is checkpointed.

use agent_model::keys::ExecutorKey;
use protocol::v1::TaskState;
use task_preparation::replica::{Order, ReplicaStatus};

use super::status::StatusReport;
use super::{Effect, Transition};

impl Transition<'_> {
    pub(super) fn change_replicas(&mut self, order: Order) {
        let effect = match order {
            Order::Retain { framework, ids } => Some(Effect::RetainReplicas { framework, ids }),
            Order::Adopt { framework, task, replica } => self
                .started_command(framework, task)
                .map(|(key, id)| Effect::AdoptReplica(key, id, Box::new(replica))),
            Order::Signal { framework, task, number } => self
                .started_command(framework, task)
                .map(|(_, container_id)| Effect::Signal { container_id, number }),
            Order::Inspect { framework, task } => {
                self.started_command(framework, task).and_then(|(executor, container_id)| {
                    let pid = self.live.containers.get(&container_id)?.process?.pid;
                    Some(Effect::InspectReplica { executor, container_id, pid })
                })
            }
        };
        if let Some(effect) = effect {
            self.effect(effect);
        }
    }

    /// Returns the executor and the container of a command task whose program has started.
    pub(super) fn started_command(
        &self,
        framework_id: String,
        task: String,
    ) -> Option<(ExecutorKey, String)> {
        let key = ExecutorKey { framework_id, executor_id: task };
        let id = &self.state.executors.get(&key).filter(|it| it.is_command)?.container_id;
        self.live.containers.get(id)?.process.map(|_| (key, id.clone()))
    }

    /// Adds the status of a replica to its task's later updates, and sends one if the task `is_running`.
    pub(super) fn replica_changed(
        &mut self,
        key: &ExecutorKey,
        container_id: &str,
        status: ReplicaStatus,
        is_running: bool,
    ) {
        let Some(live) = self.live.containers.get_mut(container_id) else { return };
        live.replica = Some(status);
        let Some(task) = self.state.task_in(key, container_id) else { return };
        let known = self.state.tasks.get(&task);
        if is_running && known.is_some_and(|known| known.state() == TaskState::TaskRunning) {
            let update = StatusReport::of_command(TaskState::TaskRunning);
            self.report(&task, Some(&key.executor_id), update);
        }
    }

    /// Returns what the updates of a command task report about its replica.
    pub(super) fn replica_status(&self, framework_id: &str, task: &str) -> Option<ReplicaStatus> {
        let key = ExecutorKey { framework_id: framework_id.into(), executor_id: task.into() };
        self.live.containers.get(&self.state.executors.get(&key)?.container_id)?.replica.clone()
    }
}
