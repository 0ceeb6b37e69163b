//! What the operator and the schedulers know about a drain, and which kills that allows.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::{AgentId, FrameworkId, TaskKey, Time};

use super::{ASKED, REFUSED, require};

/// The time that the manual gives a scheduler for its first response.
const SILENCE_MS: u64 = 60_000;

/// A running drain. It shares no code with the state machine.
#[derive(Debug)]
pub(super) struct Drain {
    pub(super) agent: AgentId,
    /// When it started, or the leader last changed.
    pub(super) asked_at: Time,
    /// When its maximum grace period ends.
    pub(super) deadline: Option<Time>,
    /// Until when the schedulers that refuse do so.
    pub(super) refused_until: Time,
    /// Whether each framework has accepted its latest inverse offer.
    pub(super) answers: BTreeMap<FrameworkId, bool>,
    /// The tasks that the operator has killed, or whose kill has been checked.
    pub(super) doomed: BTreeSet<TaskKey>,
}

impl Drain {
    /// Checks the kill of a tenant's task that the agent receives.
    pub(super) fn check_kill(&mut self, task: &TaskKey, now: Time) -> Result<(), String> {
        if !self.doomed.insert(task.clone()) || self.deadline.is_some_and(|at| at <= now) {
            return Ok(());
        }
        match self.answers.get(&task.framework) {
            Some(accepts) => require(*accepts, REFUSED, (task, self)),
            None => require(now.since_ms(self.asked_at) >= SILENCE_MS, ASKED, (task, now, self)),
        }
    }
}
