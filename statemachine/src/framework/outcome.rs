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
use crate::effect::FrameworkMessage;
use crate::id::{FrameworkId, OfferId, OperationKey, TaskId, TaskKey};
use crate::offer::Offer;
use crate::operation::{Followed, OperationRefused};
use crate::state::State;
use crate::task::TaskRefused;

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
    fn keep_outcome(&mut self, outcome: Outcome) {
        self.outcomes.push_back(outcome);
        while let Some(oldest) = self.outcomes.front()
            && self.outcomes.len() > if self.is_unread(oldest) { UNREAD_MAX } else { OUTCOMES_MAX }
        {
            self.outcomes.pop_front();
        }
    }
}

impl State {
    /// Retains an outcome. Old events that name no offer are ignored, so that replaying them reproduces the states in
    /// old snapshots.
    pub(crate) fn note_outcome(&mut self, framework: FrameworkId, what: Fate) {
        if what.offer().is_none() {
            return;
        }
        let next = Some(OfferId(self.cluster.offers));
        if let Some(framework) = self.framework_mut(framework) {
            framework.keep_outcome(Outcome { what, next });
        }
    }

    /// Records that a framework responded to an offer, which shows that it received earlier outcomes.
    pub(crate) fn note_answer(&mut self, offer: &Offer) {
        let has_outcomes = |framework: &Arc<Framework>| !framework.outcomes.is_empty();
        if self.frameworks.get(&offer.framework).is_some_and(has_outcomes)
            && let Some(framework) = self.framework_mut(offer.framework)
        {
            framework.answered = framework.answered.max(Some(offer.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::framework::Teardown;
    use crate::id::AgentId;
    use crate::offer::Operation;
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
