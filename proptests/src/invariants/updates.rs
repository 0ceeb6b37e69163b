//! Every status update is delivered until its framework acknowledges it or is removed. None is
//! skipped, and none is resent after its acknowledgement is committed. The journal records exactly the acknowledgements
//! that frameworks sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use statemachine::task::Task;
use statemachine::{Event, FrameworkMessage, Reason, State, TaskKey, UpdateId};

use super::{Transition, Violation, require};
use crate::cluster::Output;
use crate::sim_event::{TaskName, ToClient};

/// The updates that agents have created, and those that frameworks have acknowledged.
#[derive(Debug, Default)]
pub struct Updates {
    made: BTreeMap<(u8, TaskName), Vec<UpdateId>>,
    confirmed: BTreeSet<UpdateId>,
    /// The wire ids that the built-in scheduler has had.
    pub(super) builtin: BTreeSet<Arc<str>>,
    /// The entry that recorded each acknowledgement, and its task.
    pub(super) acknowledged: BTreeMap<UpdateId, (usize, TaskKey)>,
}

impl Updates {
    /// Records an update that an agent created.
    pub fn made(&mut self, agent: u8, task: &TaskName, update: UpdateId) {
        self.made.entry((agent, task.clone())).or_default().push(update);
    }

    /// Checks that an agent discards its tasks only after the masters have removed it, and forgets their updates.
    pub fn abandoned(&mut self, agent: u8, is_unconfirmed: bool) -> Result<(), Violation> {
        self.made.retain(|(owner, _), _| *owner != agent);
        require(!is_unconfirmed, "every update reaches its framework", || {
            format!("agent {agent} discards its tasks before its unregistration is confirmed")
        })
    }

    /// Records that a scheduler sent an acknowledgement.
    pub fn confirmed(&mut self, update: UpdateId) {
        self.confirmed.insert(update);
    }

    /// Checks an acknowledgement that an agent received. The built-in scheduler's are journaled, unless the masters no
    /// longer track the task.
    pub fn heard(
        &mut self,
        framework: &str,
        update: UpdateId,
        is_untracked: bool,
        committed: &State,
    ) -> Result<(), Violation> {
        if is_untracked {
            self.confirmed(update);
        }
        let over = committed.framework_by_wire_id(framework).is_none();
        let is_valid = over || self.confirmed.contains(&update);
        require(is_valid, "no update is acknowledged except by its framework", || {
            format!("{update:?} of framework {framework}")
        })
    }

    /// Checks a task whose last update was acknowledged. `is_removed` is whether its framework was removed.
    pub fn over(&mut self, agent: u8, task: &TaskName, is_removed: bool) -> Result<(), Violation> {
        let made = self.made.remove(&(agent, task.clone())).unwrap_or_default();
        let undelivered = made.iter().find(|it| !is_removed && !self.confirmed.contains(*it));
        require(undelivered.is_none(), "every update reaches its framework", || {
            format!("{undelivered:?} of task {} was not delivered", task.1)
        })
    }

    /// Records an event of the committed entry `index`.
    pub(super) fn event(&mut self, transition: &Transition<'_>, index: usize) {
        if let Event::TaskAcknowledged(acknowledged) = transition.event {
            self.acknowledged.insert(acknowledged.update, (index, acknowledged.key.clone()));
        }
        // Adoption replaces the journal's record of a task, so the agent's pending update is delivered again.
        if let Event::TaskAdopted(adopted) = transition.event {
            self.acknowledged.retain(|_, (_, task)| *task != adopted.key);
        }
    }

    /// Checks that the journal neither invents an acknowledgement nor omits one.
    pub(super) fn journaled(&self, transition: &Transition<'_>) -> Result<(), Violation> {
        match transition.event {
            Event::TaskAcknowledged(it) => require(
                self.confirmed.contains(&it.update),
                "no update is acknowledged except by its framework",
                || format!("{:?} of task {} in the journal", it.update, it.key.task),
            ),
            // An agent that does not know the task has no earlier update to wait for.
            Event::TaskUpdated(it) if it.status.reason != Some(Reason::RECONCILIATION) => {
                let task = transition.before.tasks.get(&it.key);
                let pending = task.and_then(|task| task.pending.as_ref()?.update);
                let is_replaced = pending.zip(it.status.update).is_some_and(|(a, b)| a != b);
                require(!is_replaced, "every acknowledgement is journaled", || {
                    format!("{pending:?} of task {} is followed by another update", it.key.task)
                })
            }
            _ => Ok(()),
        }
    }

    /// Checks a message that depends on entry `index`. An update may be resent once its acknowledgement has been
    /// pruned.
    pub(super) fn sent(
        &self,
        output: &Output,
        index: usize,
        committed: &State,
    ) -> Result<(), Violation> {
        let Output::ToStream(_, ToClient::Event(FrameworkMessage::Updated(update))) = output else {
            return Ok(());
        };
        let id = update.status.update;
        let known = id.and_then(|id| Some(self.acknowledged.get(&id)?.0)).filter(|it| index > *it);
        let remembers = |task: &Task| task.key.task == update.task && task.acknowledged == id;
        let mut completed = committed.frameworks.values().flat_map(|it| &it.completed);
        let is_remembered = known.is_some()
            && (committed.tasks.values().any(|it| remembers(it))
                || completed.any(|it| remembers(it)));
        require(!is_remembered, "acknowledged updates are not resent", || {
            format!(
                "an update of task {}, acknowledged in entry {known:?}, in {index}",
                update.task
            )
        })
    }
}
