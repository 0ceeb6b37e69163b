//! Retries, from memory, the terminal updates of tasks that the checkpoint had no space for.
//!
//! The masters retain such an update for a framework that resubscribes, and reconcile the task if they miss it.

use agent_model::keys::TaskKey;
use protocol::agents::{Update, from_agent};
use protocol::v1;

use super::live::UPDATE_RETRY_FIRST;
use super::{Timer, Transition};

/// Further updates are sent only once.
const UNSTORED_MAX: usize = 1000;

impl Transition<'_> {
    pub(super) fn send_unstored(&mut self, key: TaskKey, status: v1::TaskStatus) {
        if self.live.unstored.len() < UNSTORED_MAX {
            let timer = Timer::Unstored { task: key.clone(), uuid: status.uuid().to_vec() };
            self.live.timers.set(self.now + UPDATE_RETRY_FIRST, timer);
            self.live.unstored.insert(key.clone(), status.clone());
        }
        let (framework_id, latest_state) = (key.framework_id, status.state().into());
        let update = Update { framework_id, status: Some(status), latest_state };
        self.send(from_agent::Message::Update(update));
    }

    /// Sends an update again, unless it was acknowledged or its id has been reused.
    pub(super) fn retry_unstored(&mut self, key: TaskKey, uuid: &[u8]) {
        if let Some(status) = self.take_unstored(&key, uuid)
            && !self.state.tasks.contains_key(&key)
        {
            self.send_unstored(key, status);
        }
    }

    pub(super) fn take_unstored(&mut self, key: &TaskKey, uuid: &[u8]) -> Option<v1::TaskStatus> {
        self.live.unstored.get(key).filter(|it| it.uuid() == uuid)?;
        self.live.unstored.remove(key)
    }
}
