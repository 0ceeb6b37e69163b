//! Handles status updates from executors.

use agent_model::keys::{ExecutorKey, TaskKey};
use prost::Message;
use protocol::v1;
use protocol::v1::executor::{self, event};

use super::{ExecutorResponse, Transition};

/// Updates of one task, in bytes, that may wait for their framework before its executor has to wait, too.
const WAITING_BYTES_MAX: usize = 1 << 20;
/// The same of all tasks of a framework. The next agent has to hold all of them in memory.
const ALL_WAITING_BYTES_MAX: usize = 16 << 20;
/// Up to this size a task's are few, however many tasks there are.
const SMALL_BYTES: usize = 4 << 10;
/// The same on a disk that is full, where room is kept for so much of each.
const TINY_BYTES: usize = 1 << 10;

impl Transition<'_> {
    /// Whether an executor may not say this, or not now.
    pub(super) fn refuse_update(
        &mut self,
        key: &ExecutorKey,
        status: &v1::TaskStatus,
    ) -> Option<ExecutorResponse> {
        let task = self.state.tasks.get(&TaskKey::of(&key.framework_id, status));
        let waiting = task.map_or(0, |task| task.unacknowledged.bytes());
        // How it ended is the last that comes, and nobody else knows it.
        let is_last = status.state().is_terminal();
        let is_busy =
            !is_last && (waiting > WAITING_BYTES_MAX || self.is_full(&key.framework_id, status));
        let why = "Too many unacknowledged status updates; retry later";
        self.refuse_stranger(key, status).or(is_busy.then_some(ExecutorResponse::Busy(why)))
    }

    pub(super) fn refuse_stranger(
        &self,
        key: &ExecutorKey,
        status: &v1::TaskStatus,
    ) -> Option<ExecutorResponse> {
        let task = self.state.tasks.get(&TaskKey::of(&key.framework_id, status))?;
        let is_its = task.executor_id.as_ref() == Some(&key.executor_id);
        (!is_its).then_some(ExecutorResponse::Forbidden("The task belongs to another executor"))
    }

    /// Whether there is no room for this, on the disk or among all that the framework has not acknowledged.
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

    /// Stores an executor's update once and acknowledges it each time (semantics 192). What comes of a task that is over
    /// or forgotten is acknowledged and dropped (semantics 193).
    pub(super) fn executor_update(&mut self, key: &ExecutorKey, mut status: v1::TaskStatus) {
        let task = TaskKey::of(&key.framework_id, &status);
        let uuid = status.uuid.clone().unwrap_or_default();
        let known = self.state.tasks.get(&task);
        let is_news = known.is_some_and(|known| !known.is_terminal() && !known.has_update(&uuid));
        if is_news {
            // Others are not taken then. That it ended is told all the same.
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
            let ours = executor.map(|executor| self.container_status(&executor.container_id));
            status.container_status = merge(status.container_status, ours);
            self.store(&key.framework_id, status);
        }
        let live = self.live.executors.get(key);
        let Some(stream) = live.and_then(|live| live.stream.clone()) else { return };
        let acknowledged = event::Acknowledged { task_id: task.task_id.into(), uuid };
        self.tell(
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

/// What the executor says of its container counts; the agent fills in the rest (semantics 199).
fn merge(
    said: Option<v1::ContainerStatus>,
    ours: Option<v1::ContainerStatus>,
) -> Option<v1::ContainerStatus> {
    let (Some(mut said), Some(ours)) = (said.clone(), ours.clone()) else { return said.or(ours) };
    said.container_id = said.container_id.or(ours.container_id);
    said.executor_pid = said.executor_pid.or(ours.executor_pid);
    if said.network_infos.is_empty() {
        said.network_infos = ours.network_infos;
    }
    Some(said)
}
