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

/// How many outcomes are kept of a framework that has read them, the latest.
pub const OUTCOMES_MAX: usize = 1000;
/// How many of one that may not have: as many as one call can bring about.
const UNREAD_MAX: usize = 10_000;

/// What became of one task or operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// What.
    #[serde(rename = "w")]
    pub what: Fate,
    /// The first offer that was made later: who answers it has read this. None if a task of the same id is over since,
    /// which was the last word on it.
    #[serde(rename = "n")]
    pub next: Option<OfferId>,
}

/// See [`Outcome`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// A task was not launched.
    #[serde(rename = "t")]
    TaskRefused(TaskRefused),
    /// An operation was not carried out.
    #[serde(rename = "o")]
    OperationRefused(OperationRefused),
    /// An operation is finished, and its framework has acknowledged that.
    #[serde(rename = "f")]
    OperationFinished(Arc<Followed>),
    /// An operation will never be done: its agent is gone.
    #[serde(rename = "g")]
    OperationGone(Arc<Followed>),
}

impl Fate {
    /// One of the offers that it was asked for on; none if it was decided before events said so.
    pub(crate) fn offer(&self) -> Option<OfferId> {
        match self {
            Self::TaskRefused(refused) => refused.offer,
            Self::OperationRefused(refused) => refused.offer,
            Self::OperationFinished(followed) | Self::OperationGone(followed) => followed.offer,
        }
    }

    /// What is said of it, which nobody has to acknowledge.
    pub(crate) fn message(&self) -> FrameworkMessage {
        match self {
            Self::TaskRefused(refused) => refused.message(),
            Self::OperationRefused(refused) => refused.message(),
            Self::OperationFinished(followed) => {
                let mut update = followed.status();
                update.update = None;
                FrameworkMessage::OperationUpdated(update)
            }
            Self::OperationGone(followed) => FrameworkMessage::OperationUpdated(followed.gone()),
        }
    }
}

impl Framework {
    /// What it may not have read of what nobody acknowledges, oldest first, each if it is the last word on its id.
    pub(crate) fn unread(&self, state: &State) -> Vec<FrameworkMessage> {
        let mut settled = BTreeSet::new();
        let mut is_settled =
            |key: &OperationKey| !settled.insert(key.clone()) || state.operations.contains_key(key);
        let is_last_word = |outcome: &&Outcome| match &outcome.what {
            Fate::TaskRefused(refused) => {
                let key = TaskKey { framework: self.id, task: refused.task.clone() };
                !state.tasks.contains_key(&key)
            }
            Fate::OperationRefused(refused) => !is_settled(&refused.key),
            Fate::OperationGone(followed) => !is_settled(&followed.key),
            Fate::OperationFinished(followed) => {
                is_settled(&followed.key);
                false
            }
        };
        let news = self.unread_outcomes().filter(is_last_word);
        let mut messages: Vec<_> = news.map(|outcome| outcome.what.message()).collect();
        messages.reverse();
        messages
    }

    /// A task is over, which is the last word on its id: that another of that id was refused before is no news.
    pub(crate) fn outdate_refusals(&mut self, task: &TaskId) {
        let is_its = |outcome: &Outcome| matches!(&outcome.what, Fate::TaskRefused(refused) if refused.task == *task);
        if self.unread_outcomes().any(is_its) {
            let outdated = self.outcomes.iter_mut().filter(|outcome| is_its(outcome));
            outdated.for_each(|outcome| outcome.next = None);
        }
    }

    /// What became of what it may not have read, latest first.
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

    /// Keeps one more, and forgets the oldest if there are too many.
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
    /// Keeps what became of something that this framework asked for. Old events do not say on which offer that was, and
    /// must lead to the states that snapshots have of them.
    pub(crate) fn note_outcome(&mut self, framework: FrameworkId, what: Fate) {
        if what.offer().is_none() {
            return;
        }
        let next = Some(OfferId(self.cluster.offers));
        if let Some(framework) = self.framework_mut(framework) {
            framework.keep_outcome(Outcome { what, next });
        }
    }

    /// A framework took or refused an offer, which matters if it may have read something before.
    pub(crate) fn note_answer(&mut self, offer: &Offer) {
        let has_asked = |framework: &Arc<Framework>| !framework.outcomes.is_empty();
        if self.frameworks.get(&offer.framework).is_some_and(has_asked)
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

    /// Events of before outcomes were kept name no offer, and lead to the states that old snapshots have.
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
            let refused = OperationRefused { key, message: "why".into(), offer };
            state.note_outcome(framework, Fate::OperationRefused(refused));
            state.note_answer(answered);
            state.clone()
        };
        assert_eq!(note(None, &offer), world.state);
        assert_eq!(note(Some(offer.id), &offer).frameworks[&framework].answered, Some(offer.id));
    }

    #[test]
    fn of_who_is_gone_nothing_is_kept() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a"]);
        let greedy = command_task("t", AgentId(0), "cpus:99");
        world.operate(framework, vec![Operation::Launch(vec![greedy])]);
        assert_eq!(world.state.frameworks[&framework].outcomes.len(), 1);
        world.must(Teardown { framework });
        assert!(world.state.completed_frameworks[0].framework.outcomes.is_empty());
    }
}
