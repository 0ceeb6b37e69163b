//! Handles oversubscription estimates and the preemption of revocable containers.

#[cfg(test)]
mod tests;

use std::time::Duration;

use agent_model::exit::{Exit, KillReason};
use agent_model::keys::ExecutorKey;
use protocol::agents::{Oversubscribed, from_agent};
use protocol::v1;
use protocol::v1::task_status::Reason;

use super::live::Termination;
use super::{Correction, Effect, Transition};
use crate::state::event::Event;

impl Transition<'_> {
    /// Stores a new estimate and sends it to the leader if it changed. A new leader receives it in the Hello.
    pub fn estimated(&mut self, estimate: Vec<v1::Resource>) {
        self.live.estimate = estimate;
        if self.live.is_connected {
            self.send_estimate();
        }
    }

    /// Sends the estimate, unless it equals the last one sent.
    pub(super) fn send_estimate(&mut self) {
        if self.live.sent_estimate != self.live.estimate {
            let resources = self.live.estimate.clone();
            self.live.sent_estimate.clone_from(&resources);
            self.send(from_agent::Message::Oversubscribed(Oversubscribed { resources }));
        }
    }

    pub(super) fn corrected(&mut self, corrections: &[Correction]) {
        for Correction { executor, container_id } in corrections {
            self.preempt(executor, container_id);
        }
    }

    /// Kills a container immediately. The preemption is checkpointed first, so that it is reported as such even after
    /// an agent restart.
    fn preempt(&mut self, key: &ExecutorKey, container_id: &str) {
        let Some(executor) = self.current(key, container_id) else { return };
        if executor.preempted.contains(container_id) {
            return;
        }
        if executor.preempted.is_empty() {
            self.live.counts.executors_preempted += 1;
        }
        tracing::warn!(
            executor_id = key.executor_id,
            container_id,
            "preempting container with revocable resources"
        );
        let (executor, container_id) = (key.clone(), container_id.to_owned());
        self.record(Event::ContainerPreempted { executor, container_id: container_id.clone() });
        let live = self.live.containers.entry(container_id.clone()).or_default();
        if live.process.is_none() {
            live.kill_at_start = Some(Duration::ZERO);
        }
        self.effect(Effect::Kill { container_id, grace: Duration::ZERO });
    }

    /// Returns the termination of a preempted container, unless it had already exited by itself.
    pub(super) fn preemption(
        &self,
        key: &ExecutorKey,
        container_id: &str,
        exit: &Exit,
    ) -> Option<Termination> {
        let is_ours = match exit.killed {
            Some(KillReason::Ordered) => true,
            Some(KillReason::MaxCompletionTime | KillReason::Reboot | KillReason::LeaseEnded) => {
                false
            }
            None => exit.status.is_none(),
        };
        let executor = self.state.executors.get(key)?;
        (is_ours && executor.preempted.contains(container_id)).then(|| Termination {
            state: self.gone_state(&key.framework_id),
            reason: Reason::ContainerPreempted,
            message:
                "Container preempted: the agent is overloaded and reclaimed its revocable resources"
                    .to_owned(),
            limitation: None,
        })
    }
}
