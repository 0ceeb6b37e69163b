//! Cleans up terminated containers and frees their ids for reuse.

use std::os::fd::OwnedFd;

use agent_model::container_id;
use protocol::v1::agent::call::LaunchContainer;

use super::client_container::Reply;
use super::{ContainerResponse, Effect, Transition};
use crate::state::event::ClientContainerChange;

/// A container that has ended is to be forgotten.
#[derive(Debug)]
pub(super) struct Removal {
    with_sandbox: bool,
    /// Who is to hear what once nothing is left of it.
    then: Option<(Reply, ContainerResponse)>,
}

/// A container is to be launched once an earlier one of its id is gone.
#[derive(Debug)]
pub(super) struct Relaunch {
    pub(super) launch: LaunchContainer,
    pub(super) owner: Option<OwnedFd>,
    pub(super) reply: Reply,
}

impl Transition<'_> {
    /// Whether there still is something of an earlier container of this id, or in it, that is on its way out.
    pub(super) fn is_going(&self, id: &str) -> bool {
        let removals = self.live.cleaning.get(id);
        let mut inside = self.state.guests.keys().filter(|it| container_id::belongs(it, id));
        self.live.leftovers.contains_key(id)
            || removals.is_some_and(|it| !it.is_empty())
            || !self.is_container(id) && inside.next().is_some()
    }

    /// Has all removed that a container has left but its sandbox. How it ended can still be asked for.
    pub(super) fn clean_up(&mut self, container_id: String) {
        self.live.cleaning.insert(container_id.clone(), Vec::new());
        self.effect(Effect::Discard { container_id, with_sandbox: false, executor_sandbox: None });
    }

    /// Has all removed that a container has left, once, and then says `then`. Its id is in use until that is done.
    pub(super) fn discard(
        &mut self,
        id: String,
        with_sandbox: bool,
        then: Option<(Reply, ContainerResponse)>,
    ) {
        if let Some(later) = self.live.cleaning.get_mut(&id) {
            return later.push(Removal { with_sandbox, then });
        }
        let is_first = !self.live.leftovers.contains_key(&id);
        self.live.leftovers.entry(id.clone()).or_default().extend(then);
        if is_first {
            // A session uses its parent's sandbox, unless the parent is a default executor.
            let executor_sandbox = self.executor_sandbox_above(&id);
            let is_session = self.state.guests.get(&id).is_some_and(|guest| guest.is_session);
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
        self.change_guest(id, ClientContainerChange::Removed);
        for (reply, answer) in self.live.leftovers.remove(id).unwrap_or_default() {
            self.effect(Effect::AnswerGuest(reply, answer));
        }
        self.answer_waiting(id, &ContainerResponse::IsUnknown);
        self.end_guests_in(id);
        self.executor_child_stopped(id);
        let waiting = self.live.relaunches.keys();
        let free = waiting.filter(|it| container_id::belongs(id, it) && !self.is_going(it));
        for id in free.cloned().collect::<Vec<_>>() {
            for again in self.live.relaunches.remove(&id).unwrap_or_default() {
                self.launch_guest(&id, again.launch, again.owner, again.reply);
            }
        }
        self.leave_when_empty();
    }
}
