//! Handles expired timers.

use std::time::Duration;

use agent_model::keys::{ExecutorKey, TaskKey};
use protocol::v1::task_status::Reason;
use protocol::{duration_text, v1};

use super::live::{Termination, UPDATE_RETRY_FIRST, UPDATE_RETRY_MAX, Unregistration};
use super::{Timer, Transition};

impl Transition<'_> {
    pub(super) fn due(&mut self, timer: Timer) {
        match timer {
            Timer::Retry { task, uuid } => self.retry(&task, &uuid),
            Timer::Registration { executor, container_id, is_again } => {
                self.registration_is_due(&executor, &container_id, is_again);
            }
            Timer::Shutdown { executor, container_id } => {
                if self.is_current(&executor, &container_id) {
                    self.kill_container(&executor, Duration::ZERO);
                }
            }
            Timer::Linger { executor, container_id } => {
                if self.is_current(&executor, &container_id) {
                    self.end_if_idle(&executor);
                }
            }
            Timer::ExpireSession { container_id } => self.expire_session(container_id),
            Timer::IdleSlot { container_id } => {
                self.close_idle_slots(|slot| slot.container_id == container_id);
            }
            Timer::Postponed => self.try_postponed(),
            Timer::UnregistrationTimeout => self.unregistration(Unregistration::NotNeeded),
            Timer::Leave => self.force_stop(),
        }
    }

    /// Resends an update. While disconnected there is no retry, since a new stream resends all pending updates.
    fn retry(&mut self, key: &TaskKey, uuid: &[u8]) {
        let oldest = self.state.tasks.get(key).and_then(|task| task.unacknowledged.first());
        let is_pending = oldest.and_then(|status| status.uuid.as_deref()) == Some(uuid);
        if is_pending && self.live.is_connected {
            let pause = self.live.retries.get(key).copied().unwrap_or(UPDATE_RETRY_FIRST);
            self.live.retries.insert(key.clone(), (pause * 2).min(UPDATE_RETRY_MAX));
            self.send_oldest(key);
        }
    }

    fn is_current(&self, key: &ExecutorKey, container_id: &str) -> bool {
        let executor = self.state.executors.get(key);
        executor
            .is_some_and(|executor| executor.container_id == container_id && !executor.has_ended)
    }

    /// Kills an executor that has not subscribed in time, which fails its tasks.
    fn registration_is_due(&mut self, key: &ExecutorKey, container_id: &str, is_again: bool) {
        let has_subscribed = self.live.executors.get(key).is_some_and(|live| live.has_subscribed);
        if has_subscribed || !self.is_current(key, container_id) {
            return;
        }
        let termination = if is_again {
            self.reregistration_timed_out(key)
        } else {
            let limit = duration_text::format(self.settings.registration_timeout);
            Termination {
                state: v1::TaskState::TaskFailed,
                reason: Reason::ExecutorRegistrationTimeout,
                message: format!("Executor did not register within {limit}"),
                limitation: None,
            }
        };
        if let Some(live) = self.live.executors.get_mut(key) {
            live.termination = Some(termination);
        }
        self.kill_container(key, Duration::ZERO);
    }

    fn reregistration_timed_out(&self, key: &ExecutorKey) -> Termination {
        let limit = duration_text::format(self.settings.reregistration_timeout);
        Termination {
            state: self.gone_state(&key.framework_id),
            reason: Reason::ExecutorReregistrationTimeout,
            message: format!(
                "Executor did not reregister within {limit} after the agent restarted"
            ),
            limitation: None,
        }
    }
}
