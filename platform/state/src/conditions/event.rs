//! The events of conditions. Each has the whole problem, so that the event log can show and filter it by itself.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::model::{Condition, ENDED_MAX, Problem, State};
use crate::Facts;

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// An object has had a problem since `start`.
        ConditionOpened { problem: Arc<Problem>, start: Time, recurrences: u32 },
        /// The problem has another cause, host or owner.
        ConditionChanged { problem: Arc<Problem> },
        /// The problem has been absent since `end`.
        ConditionEnded { problem: Arc<Problem>, start: Time, end: Time },
    }
}

impl State {
    pub(crate) fn apply(&mut self, at: Time, event: &Event) {
        let (open, problem) = (Arc::make_mut(&mut self.open), event.problem().clone());
        let key = problem.key();
        match *event {
            Event::ConditionOpened { start, recurrences, .. } => {
                open.insert(
                    key,
                    Arc::new(Condition { problem, start, end: None, changed_at: at, recurrences }),
                );
            }
            Event::ConditionChanged { .. } => {
                if let Some(condition) = open.get_mut(&key).map(Arc::make_mut) {
                    (condition.problem, condition.changed_at) = (problem, at);
                }
            }
            Event::ConditionEnded { end, .. } => {
                let Some(mut condition) = open.remove(&key) else { return };
                Arc::make_mut(&mut condition).end = Some(end);
                let ended = Arc::make_mut(&mut self.ended);
                ended.push(condition);
                ended.drain(..ended.len().saturating_sub(ENDED_MAX));
            }
        }
    }
}

impl Event {
    /// Returns the problem that it is about.
    pub fn problem(&self) -> &Problem {
        let (Self::ConditionOpened { problem, .. }
        | Self::ConditionChanged { problem }
        | Self::ConditionEnded { problem, .. }) = self;
        problem
    }

    pub(crate) fn facts(&self) -> Facts {
        let Problem { code, object, owner, host, cause, link, .. } = self.problem();
        let mut facts = vec![("code", code.to_string()), ("object", object.to_string())];
        facts.extend(owner.as_deref().map(|owner| {
            (if owner.starts_with('/') { "service" } else { "job" }, owner.to_owned())
        }));
        facts.extend(host.as_deref().map(|host| ("hostname", host.to_owned())));
        facts.extend(link.as_ref().map(|link| ("waits_for", link.target().0.to_string())));
        facts.push(match self {
            Self::ConditionEnded { start, end, .. } => {
                ("duration_ms", end.since_ms(*start).to_string())
            }
            _ => ("message", cause.to_string()),
        });
        facts
    }
}
