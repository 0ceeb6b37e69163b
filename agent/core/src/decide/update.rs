//! Handles status updates from executors.

use agent_model::keys::{ExecutorKey, TaskKey};
use prost::Message;
use protocol::v1;
use protocol::v1::executor::{self, event};

use super::{ExecutorResponse, Transition};

/// Size of a task's unacknowledged updates above which its executor must retry later.
const WAITING_BYTES_MAX: usize = 1 << 20;
/// The same limit for all tasks of a framework. A restarted agent must hold all of them in memory.
const ALL_WAITING_BYTES_MAX: usize = 16 << 20;
/// Up to this size, a task's updates are exempt from the framework's limit.
const SMALL_BYTES: usize = 4 << 10;
/// The exempt size on a full disk, where this much is reserved for each task.
const TINY_BYTES: usize = 1 << 10;

impl Transition<'_> {
    /// Returns the rejection if the executor may not send this update, or not now.
    pub(super) fn validate_update(
        &mut self,
        key: &ExecutorKey,
        status: &v1::TaskStatus,
    ) -> Option<ExecutorResponse> {
        let task = self.state.tasks.get(&TaskKey::of(&key.framework_id, status));
        let waiting = task.map_or(0, |task| task.unacknowledged.bytes());
        // A terminal update is the task's last, and only the executor has it.
        let is_last = status.state().is_terminal();
        let is_busy =
            !is_last && (waiting > WAITING_BYTES_MAX || self.is_full(&key.framework_id, status));
        let message = "Too many unacknowledged status updates; retry later";
        self.validate_owner(key, status).or(is_busy.then_some(ExecutorResponse::Busy(message)))
    }

    pub(super) fn validate_owner(
        &self,
        key: &ExecutorKey,
        status: &v1::TaskStatus,
    ) -> Option<ExecutorResponse> {
        let task = self.state.tasks.get(&TaskKey::of(&key.framework_id, status))?;
        let is_owner = task.executor_id.as_ref() == Some(&key.executor_id);
        (!is_owner).then_some(ExecutorResponse::Forbidden("The task belongs to another executor"))
    }

    /// Returns whether this update exceeds the disk space or the framework's limit on unacknowledged updates.
    pub(super) fn is_full(&mut self, framework_id: &str, status: &v1::TaskStatus) -> bool {
        let task = self.state.tasks.get(&TaskKey::of(framework_id, status));
        let own = task.map_or(0, |task| task.unacknowledged.bytes()) + status.encoded_len();
        if self.live.shortage.is_some() {
            return own > TINY_BYTES;
        }
        if own <= SMALL_BYTES {
            return false;
        }
        let all = self.waiting_bytes.entry(framework_id.to_owned()).or_insert_with(|| {
            let tasks = self.state.tasks_of(framework_id);
            tasks.map(|(_, task)| task.unacknowledged.bytes()).sum()
        });
        *all > ALL_WAITING_BYTES_MAX
    }

    /// Stores an executor's update once and acknowledges every copy. An update for a terminal or pruned task is
    /// acknowledged and dropped.
    pub(super) fn executor_update(&mut self, key: &ExecutorKey, mut status: v1::TaskStatus) {
        let task = TaskKey::of(&key.framework_id, &status);
        let uuid = status.uuid.clone().unwrap_or_default();
        let known = self.state.tasks.get(&task);
        let is_new = known.is_some_and(|known| !known.is_terminal() && !known.has_update(&uuid));
        if is_new {
            // Non-terminal updates are rejected when full. A terminal one is stored in reduced form.
            if status.state().is_terminal() && self.is_full(&key.framework_id, &status) {
                status = v1::TaskStatus {
                    task_id: status.task_id,
                    state: status.state,
                    reason: status.reason,
                    source: status.source,
                    uuid: status.uuid,
                    timestamp: status.timestamp,
                    message: status.message.filter(|message| message.len() <= TINY_BYTES / 2),
                    ..v1::TaskStatus::default()
                };
            }
            status.agent_id = Some(self.state.agent_id().into());
            status.executor_id = Some(key.executor_id.as_str().into());
            status.timestamp = status.timestamp.or(Some(self.clock));
            let executor = self.state.executors.get(key);
            // The masters route a namespace's traffic to the reported address.
            if executor.is_some_and(|own| task_launch::executor::has_message(&own.info)) {
                status.container_status = None;
            }
            let ours = executor.map(|executor| self.container_status(&executor.container_id));
            status.container_status = merge(status.container_status, ours);
            self.store(&key.framework_id, status);
        }
        let live = self.live.executors.get(key);
        let Some(stream) = live.and_then(|live| live.stream.clone()) else { return };
        let acknowledged = event::Acknowledged { task_id: task.task_id.into(), uuid };
        self.send_to_executor(
            key,
            &stream,
            executor::Event {
                r#type: Some(event::Type::Acknowledged.into()),
                acknowledged: Some(acknowledged),
                ..Default::default()
            },
        );
    }
}

/// Merges container statuses: the executor's fields take precedence and the agent fills in the rest.
fn merge(
    reported: Option<v1::ContainerStatus>,
    ours: Option<v1::ContainerStatus>,
) -> Option<v1::ContainerStatus> {
    let (Some(mut reported), Some(ours)) = (reported.clone(), ours.clone()) else {
        return reported.or(ours);
    };
    reported.container_id = reported.container_id.or(ours.container_id);
    reported.executor_pid = reported.executor_pid.or(ours.executor_pid);
    if reported.network_infos.is_empty() {
        reported.network_infos = ours.network_infos;
    }
    Some(reported)
}
