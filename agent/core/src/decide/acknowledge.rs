//! Handles status update acknowledgements and sends the task's next update.

use agent_model::keys::{ExecutorKey, TaskKey};
use protocol::agents::Acknowledge;

use super::Transition;
use super::live::UPDATE_RETRY_FIRST;
use crate::state::event::Event;

impl Transition<'_> {
    /// Applies an acknowledgement. One for any update but the oldest is stale or invalid, and is ignored.
    pub(super) fn acknowledge(&mut self, acknowledge: Acknowledge) {
        let Acknowledge { framework_id, task_id, uuid } = acknowledge;
        let key = TaskKey { framework_id, task_id };
        let oldest = self.state.tasks.get(&key).and_then(|task| task.unacknowledged.first());
        let is_terminal = oldest.is_some_and(|status| status.state().is_terminal());
        if oldest.and_then(|status| status.uuid.as_deref()) != Some(uuid.as_ref()) {
            return;
        }
        let executor_id = self.state.tasks.get(&key).and_then(|task| task.executor_id.clone());
        let TaskKey { framework_id, task_id } = key.clone();
        let event = Event::UpdateAcknowledged { framework_id, task_id };
        if crate::planted("UpdateSkipped") {
            self.record(event.clone());
        }
        self.record(event);
        if self.state.tasks.contains_key(&key) {
            self.live.retries.insert(key.clone(), UPDATE_RETRY_FIRST);
            self.send_oldest(&key);
        } else {
            self.live.retries.remove(&key);
            let TaskKey { framework_id, task_id } = key;
            let executor = executor_id.map(|executor_id| ExecutorKey { framework_id, executor_id });
            let Some(executor) = executor else { return };
            if let Some(live) = self.live.executors.get_mut(&executor).filter(|_| is_terminal) {
                live.forget(&task_id);
            }
            self.task_pruned(&executor);
        }
    }
}
