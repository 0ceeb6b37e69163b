//! Handles wait, kill and remove calls for a default executor's task containers, which Mesos treats as nested
//! containers.

use agent_model::container_id;
use agent_model::keys::ExecutorKey;
use protocol::v1::agent::response::WaitContainer;

use super::client_container::{Reply, add_waiting};
use super::{ContainerCall, ContainerResponse, Effect, Transition};

/// Exit statuses retained per executor, for clients that wait just after the termination.
const ENDS_MAX: usize = 64;

impl Transition<'_> {
    /// Returns whether this is a task container that is starting, running or recently terminated.
    pub(super) fn is_of_group(&self, id: &str) -> bool {
        container_id::parent(id).is_some()
            && (self.live.containers.contains_key(id) || self.end_in_group(id).is_some())
    }

    pub(super) fn group_call(&mut self, id: String, call: &ContainerCall, reply: Reply) {
        let end =
            self.end_in_group(&id).cloned().map(|end| ContainerResponse::Ended(Box::new(end)));
        let response = match (call, self.live.containers.get_mut(&id)) {
            (ContainerCall::Wait, Some(live)) => return add_waiting(&mut live.waiting, reply),
            (ContainerCall::Wait, None) => end.unwrap_or(ContainerResponse::IsUnknown),
            (ContainerCall::Kill { signal }, Some(live)) if live.process.is_some() => {
                self.effect(Effect::Signal { container_id: id, number: *signal });
                ContainerResponse::Done
            }
            (ContainerCall::Remove, Some(_)) => ContainerResponse::IsRunning,
            (ContainerCall::Remove, None) => ContainerResponse::Done,
            (ContainerCall::Kill { .. } | ContainerCall::Launch { .. }, _) => {
                ContainerResponse::IsUnknown
            }
        };
        self.effect(Effect::RespondToClient(reply, response));
    }

    /// Sends a container's exit status to the clients that wait for it.
    pub(super) fn notify_waiters(&mut self, key: &ExecutorKey, id: &str, end: WaitContainer) {
        let waiting = self.live.containers.get_mut(id).map(|it| std::mem::take(&mut it.waiting));
        for reply in waiting.into_iter().flatten() {
            self.effect(Effect::RespondToClient(
                reply,
                ContainerResponse::Ended(Box::new(end.clone())),
            ));
        }
        let live = self.live.executors.get_mut(key);
        if let Some(live) = live.filter(|_| container_id::parent(id).is_some()) {
            live.ends.truncate(ENDS_MAX - 1);
            live.ends.push_front((id.to_owned(), end));
        }
    }

    fn end_in_group(&self, id: &str) -> Option<&WaitContainer> {
        let mut ends = self.live.executors.values().flat_map(|live| &live.ends);
        ends.find_map(|(ended, end)| (ended == id).then_some(end))
    }
}
