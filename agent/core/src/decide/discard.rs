//! Cleans up terminated containers and frees their ids for reuse.

use std::os::fd::OwnedFd;

use agent_model::container_id;
use protocol::v1::agent::call::LaunchContainer;

use super::client_container::Reply;
use super::{ContainerResponse, Effect, Transition};
use crate::state::event::ClientContainerChange;

/// A pending removal of a terminated container.
#[derive(Debug)]
pub(super) struct Removal {
    with_sandbox: bool,
    /// The response to send once the removal is complete.
    then: Option<(Reply, ContainerResponse)>,
}

/// A launch that waits for the removal of an earlier container with the same id.
#[derive(Debug)]
pub(super) struct Relaunch {
    pub(super) launch: LaunchContainer,
    pub(super) owner: Option<OwnedFd>,
    pub(super) reply: Reply,
}

impl Transition<'_> {
    /// Returns whether an earlier container with this id, or one nested in it, is still being removed.
    pub(super) fn is_being_removed(&self, id: &str) -> bool {
        let removals = self.live.cleaning.get(id);
        let mut inside =
            self.state.client_containers.keys().filter(|it| container_id::belongs(it, id));
        self.live.removing.contains_key(id)
            || removals.is_some_and(|it| !it.is_empty())
            || !self.is_container(id) && inside.next().is_some()
    }

    /// Removes everything of a container except its sandbox. Its exit status stays available.
    pub(super) fn clean_up(&mut self, container_id: String) {
        self.live.cleaning.entry(container_id.clone()).or_default();
        self.effect(Effect::Discard { container_id, with_sandbox: false, executor_sandbox: None });
    }

    /// Removes a container once, and then sends `then`. Its id stays in use until the removal is complete.
    pub(super) fn discard(
        &mut self,
        id: String,
        with_sandbox: bool,
        then: Option<(Reply, ContainerResponse)>,
    ) {
        if let Some(later) = self.live.cleaning.get_mut(&id) {
            return later.push(Removal { with_sandbox, then });
        }
        let is_first = !self.live.removing.contains_key(&id);
        self.live.removing.entry(id.clone()).or_default().extend(then);
        if is_first {
            // A session uses its parent's sandbox, unless the parent is a default executor.
            let executor_sandbox = self.executor_sandbox_above(&id);
            let is_session =
                self.state.client_containers.get(&id).is_some_and(|client| client.is_session);
            let with_sandbox = with_sandbox && (!is_session || executor_sandbox.is_some());
            self.effect(Effect::Discard { container_id: id, with_sandbox, executor_sandbox });
        }
    }

    pub(super) fn discarded(&mut self, id: &str) {
        if let Some(removals) = self.live.cleaning.remove(id) {
            for Removal { with_sandbox, then } in removals {
                self.discard(id.to_owned(), with_sandbox, then);
            }
            return self.leave_when_empty();
        }
        self.change_client_container(id, ClientContainerChange::Removed);
        for (reply, response) in self.live.removing.remove(id).unwrap_or_default() {
            self.effect(Effect::RespondToClient(reply, response));
        }
        self.respond_to_waiters(id, &ContainerResponse::IsUnknown);
        self.kill_nested_in(id);
        self.executor_child_stopped(id);
        let waiting = self.live.relaunches.keys();
        let free = waiting.filter(|it| container_id::belongs(id, it) && !self.is_being_removed(it));
        for id in free.cloned().collect::<Vec<_>>() {
            for again in self.live.relaunches.remove(&id).unwrap_or_default() {
                self.launch_client_container(&id, again.launch, again.owner, again.reply);
            }
        }
        self.leave_when_empty();
    }
}
