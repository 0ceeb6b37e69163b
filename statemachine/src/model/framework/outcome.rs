//! Retains ACCEPT outcomes that are stored nowhere else: rejected tasks and operations, and acknowledged
//! operations. A retried call gets the same result, and a rejection that may have been missed is resent on
//! resubscription.
//!
//! Rejections are not acknowledged. Streams are ordered, so a response to an offer shows that the framework has
//! received all earlier events.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Framework;
use crate::model::effect::{FrameworkMessage, TaskUpdate};
use crate::model::operation::{Followed, OperationState, OperationUpdate};
use crate::model::state::State;
use crate::types::id::{AgentId, FrameworkId, NamedAgent, OfferId, OperationKey, TaskId, TaskKey};
use crate::types::status::Status;

/// The number of outcomes retained after the framework has received them.
pub const OUTCOMES_MAX: usize = 1000;

/// The number retained while it may not have received them: the most that one call can produce.
const UNREAD_MAX: usize = 10_000;

/// The outcome of one task or operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The outcome.
    #[serde(rename = "w")]
    pub what: Fate,
    /// The first offer made after the outcome. A response to it shows that the framework received the outcome. None if
    /// a later task with the same id has terminated, which supersedes the outcome.
    #[serde(rename = "n")]
    pub next: Option<OfferId>,
}

/// See [`Outcome`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// A task was rejected.
    #[serde(rename = "t")]
    TaskRefused(TaskRefused),
    /// An operation was rejected.
    #[serde(rename = "o")]
    OperationRefused(OperationRefused),
    /// An operation finished, and its framework acknowledged the update.
    #[serde(rename = "f")]
    OperationFinished(Arc<Followed>),
    /// An operation's agent was removed before confirming it.
    #[serde(rename = "g")]
    OperationGone(Arc<Followed>),
}

impl Fate {
    /// Returns one of the offers of the ACCEPT call; none for events that predate this field.
    pub(crate) fn offer(&self) -> Option<OfferId> {
        match self {
            Self::TaskRefused(rejected) => rejected.offer,
            Self::OperationRefused(rejected) => rejected.offer,
            Self::OperationFinished(tracked) | Self::OperationGone(tracked) => tracked.offer,
        }
    }

    /// Returns the update for this outcome, which needs no acknowledgement.
    pub(crate) fn message(&self) -> FrameworkMessage {
        match self {
            Self::TaskRefused(rejected) => rejected.message(),
            Self::OperationRefused(rejected) => rejected.message(),
            Self::OperationFinished(tracked) => {
                let mut update = tracked.status();
                update.update = None;
                FrameworkMessage::OperationUpdated(update)
            }
            Self::OperationGone(tracked) => FrameworkMessage::OperationUpdated(tracked.gone()),
        }
    }
}

impl Framework {
    /// Returns the outcomes that the framework may have missed, oldest first, except those superseded by a later use of
    /// the same id.
    pub(crate) fn unread(&self, state: &State) -> Vec<FrameworkMessage> {
        let mut settled = BTreeSet::new();
        let mut is_settled =
            |key: &OperationKey| !settled.insert(key.clone()) || state.operations.contains_key(key);
        let is_latest = |outcome: &&Outcome| match &outcome.what {
            Fate::TaskRefused(rejected) => {
                let key = TaskKey { framework: self.id, task: rejected.task.clone() };
                !state.tasks.contains_key(&key)
            }
            Fate::OperationRefused(rejected) => !is_settled(&rejected.key),
            Fate::OperationGone(tracked) => !is_settled(&tracked.key),
            Fate::OperationFinished(tracked) => {
                is_settled(&tracked.key);
                false
            }
        };
        let pending = self.unread_outcomes().filter(is_latest);
        let mut messages: Vec<_> = pending.map(|outcome| outcome.what.message()).collect();
        messages.reverse();
        messages
    }

    /// Marks earlier rejections of this task id as superseded, because a task with the id has terminated.
    pub(crate) fn supersede_rejections(&mut self, task: &TaskId) {
        let is_rejection = |outcome: &Outcome| matches!(&outcome.what, Fate::TaskRefused(rejected) if rejected.task == *task);
        if self.unread_outcomes().any(is_rejection) {
            let outdated = self.outcomes.iter_mut().filter(|outcome| is_rejection(outcome));
            outdated.for_each(|outcome| outcome.next = None);
        }
    }

    /// Returns the outcomes that the framework may have missed, latest first.
    fn unread_outcomes(&self) -> impl Iterator<Item = &Outcome> {
        let may_be_unread = |outcome: &&Outcome| outcome.next.is_none() || self.is_unread(outcome);
        self.outcomes
            .iter()
            .rev()
            .take_while(may_be_unread)
            .filter(|outcome| self.is_unread(outcome))
    }

    fn is_unread(&self, outcome: &Outcome) -> bool {
        self.answered < outcome.next
    }

    /// Appends an outcome and drops the oldest beyond the limit.
    pub(crate) fn keep_outcome(&mut self, outcome: Outcome) {
        self.outcomes.push_back(outcome);
        while let Some(oldest) = self.outcomes.front()
            && self.outcomes.len() > if self.is_unread(oldest) { UNREAD_MAX } else { OUTCOMES_MAX }
        {
            self.outcomes.pop_front();
        }
    }
}

/// An operation was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationRefused {
    /// The operation, which is not tracked.
    #[serde(rename = "k")]
    pub key: OperationKey,
    /// The error message.
    #[serde(rename = "m")]
    pub message: Arc<str>,
    /// One of the offers of the ACCEPT call; none in old events, or if the call named no offer of this cluster.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
}

impl OperationRefused {
    /// Returns the status update for the framework.
    pub(crate) fn message(&self) -> FrameworkMessage {
        FrameworkMessage::OperationUpdated(OperationUpdate {
            message: Some(self.message.clone()),
            ..OperationUpdate::plain(self.key.operation.clone(), OperationState::Error)
        })
    }
}

/// A task was rejected, and its framework is sent the reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskRefused {
    /// The framework.
    #[serde(rename = "f")]
    pub framework: FrameworkId,
    /// The task.
    #[serde(rename = "t")]
    pub task: TaskId,
    /// The intended agent, if known.
    #[serde(rename = "a", default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<AgentId>,
    /// The status sent to the framework.
    #[serde(rename = "s")]
    pub status: Arc<Status>,
    /// One of the offers of the ACCEPT call; none in old events, or if the call named no offer of this cluster.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
}

impl TaskRefused {
    /// Returns the status update for the framework.
    pub(crate) fn message(&self) -> FrameworkMessage {
        FrameworkMessage::Updated(TaskUpdate {
            task: self.task.clone(),
            agent: self.agent.map(NamedAgent::Ours),
            executor: None,
            status: self.status.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AgentId;
    use crate::framework::Teardown;
    use crate::offer::{Offer, Operation};
    use crate::testing::{World, command_task};

    /// Events that predate outcomes name no offer, and must reproduce the states in old snapshots.
    #[test]
    fn old_events_lead_to_old_states() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a"]);
        world.allocate();
        let offer = world.state.offers[&world.offers(framework)[0]].clone();
        let mut state = world.state.clone();
        let mut note = |offer: Option<OfferId>, answered: &Offer| {
            let key = OperationKey { framework, operation: "o".into() };
            let rejected = OperationRefused { key, message: "why".into(), offer };
            state.note_outcome(framework, Fate::OperationRefused(rejected));
            state.note_answer(answered);
            state.clone()
        };
        assert_eq!(note(None, &offer), world.state);
        assert_eq!(note(Some(offer.id), &offer).frameworks[&framework].answered, Some(offer.id));
    }

    #[test]
    fn outcomes_are_dropped_with_their_framework() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a"]);
        let oversized = command_task("t", AgentId(0), "cpus:99");
        world.operate(framework, vec![Operation::Launch(vec![oversized])]);
        assert_eq!(world.state.frameworks[&framework].outcomes.len(), 1);
        world.must(Teardown { framework });
        assert!(world.state.completed_frameworks[0].framework.outcomes.is_empty());
    }
}
