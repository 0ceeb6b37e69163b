//! Every status update is delivered until its framework acknowledges it or is removed. None is
//! skipped, and none is resent after its acknowledgement is committed.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::task::Task;
use statemachine::{Event, FrameworkMessage, State, UpdateId};

use super::{Fact, Violation, demand};
use crate::cluster::Output;
use crate::happening::{TaskName, ToClient};

/// What agents have to say, and what frameworks have acknowledged.
#[derive(Debug, Default)]
pub struct Updates {
    made: BTreeMap<(u8, TaskName), Vec<UpdateId>>,
    confirmed: BTreeSet<UpdateId>,
    /// Since which entry the journal knows it.
    pub(super) acknowledged: BTreeMap<UpdateId, usize>,
}

impl Updates {
    /// An agent has news of a task.
    pub fn made(&mut self, agent: u8, task: &TaskName, update: UpdateId) {
        self.made.entry((agent, task.clone())).or_default().push(update);
    }

    /// Forgets the updates of an agent that shuts down permanently: it discards them with its tasks.
    pub fn abandoned(&mut self, agent: u8) {
        self.made.retain(|(owner, _), _| *owner != agent);
    }

    /// A scheduler sends an acknowledgement.
    pub fn confirmed(&mut self, update: UpdateId) {
        self.confirmed.insert(update);
    }

    /// An agent hears of one.
    pub fn heard(
        &self,
        framework: &str,
        update: UpdateId,
        committed: &State,
    ) -> Result<(), Violation> {
        let over = committed.framework_by_wire_id(framework).is_none();
        let held = over || self.confirmed.contains(&update);
        demand(held, "no update is acknowledged except by its framework", || {
            format!("{update:?} of framework {framework}")
        })
    }

    /// The last update of a task is acknowledged; whether its framework is over.
    pub fn over(&mut self, agent: u8, task: &TaskName, is_removed: bool) -> Result<(), Violation> {
        let made = self.made.remove(&(agent, task.clone())).unwrap_or_default();
        let untold = made.iter().find(|it| !is_removed && !self.confirmed.contains(*it));
        demand(untold.is_none(), "every update reaches its framework", || {
            format!("{untold:?} of task {} was not delivered", task.1)
        })
    }

    /// Entry `index` is history.
    pub(super) fn event(&mut self, fact: &Fact<'_>, index: usize) {
        if let Event::TaskAcknowledged(acknowledged) = fact.event {
            self.acknowledged.insert(acknowledged.update, index);
        }
        // Adoption replaces the journal's record of a task, so the agent's pending update is delivered again.
        if let Event::TaskAdopted(adopted) = fact.event {
            let of_task = self.made.iter().filter(|((_, task), _)| task.1 == adopted.key.task);
            for update in of_task.flat_map(|(_, updates)| updates) {
                self.acknowledged.remove(update);
            }
        }
    }

    /// A leader sends something that rests on entry `index`. What frameworks did long ago is forgotten, and may
    /// be told again.
    pub(super) fn sent(
        &self,
        output: &Output,
        index: usize,
        committed: &State,
    ) -> Result<(), Violation> {
        let Output::Tell(_, ToClient::Event(FrameworkMessage::Updated(update))) = output else {
            return Ok(());
        };
        let id = update.status.update;
        let known = id.and_then(|id| self.acknowledged.get(&id)).filter(|known| index > **known);
        let remembers = |task: &Task| task.key.task == update.task && task.acknowledged == id;
        let mut completed = committed.frameworks.values().flat_map(|it| &it.completed);
        let is_remembered = known.is_some()
            && (committed.tasks.values().any(|it| remembers(it))
                || completed.any(|it| remembers(it)));
        demand(!is_remembered, "acknowledged updates are not resent", || {
            format!(
                "an update of task {}, acknowledged in entry {known:?}, in {index}",
                update.task
            )
        })
    }
}
