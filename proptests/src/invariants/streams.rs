//! Closing an old stream does not affect its successor, closed streams are detected, and calls on a
//! superseded stream are rejected.

use std::collections::BTreeMap;

use statemachine::{Event, FrameworkId, Session, State};

use super::{Transition, Violation, require};

/// The time within which a stable leader must detect a closed stream.
const DETECTION_MS: u64 = 12_000;

/// The closed streams, whether or not their ends have detected that, and each framework's current stream.
#[derive(Debug, Default)]
pub struct Streams {
    over: BTreeMap<Session, u64>,
    current: BTreeMap<FrameworkId, Session>,
}

impl Streams {
    /// Records that a stream broke.
    pub fn over(&mut self, session: Session, now: u64) {
        self.over.insert(session, now);
    }

    /// Records that a scheduler received SUBSCRIBED.
    pub fn subscribed(&mut self, framework: FrameworkId, session: Session) {
        self.current.insert(framework, session);
    }

    /// Returns whether the framework has subscribed on a newer stream.
    pub fn is_replaced(&self, framework: FrameworkId, session: Session) -> bool {
        self.current.get(&framework).is_some_and(|current| *current > session)
    }

    pub(super) fn event(&self, transition: &Transition<'_>) -> Result<(), Violation> {
        let session = match transition.event {
            Event::FrameworkDisconnected(gone) => {
                transition.before.frameworks.get(&gone.id).and_then(|framework| framework.session())
            }
            Event::AgentDisconnected(gone) => {
                transition.before.agents.get(&gone.id).and_then(|agent| agent.session())
            }
            _ => None,
        };
        require(
            session.is_none_or(|session| self.over.contains_key(&session)),
            "open streams stay connected",
            || format!("{} of stream {session:?}", transition.event.name()),
        )
    }

    /// Checks that a stable leader does not treat long-closed streams as open.
    pub(super) fn waited(&self, state: &State, now: u64) -> Result<(), Violation> {
        let frameworks = state.frameworks.values().filter_map(|framework| framework.session());
        let agents = state.agents.values().filter_map(|agent| agent.session());
        let is_old =
            |session: &Session| self.over.get(session).is_some_and(|at| at + DETECTION_MS < now);
        let old = frameworks.chain(agents).find(is_old);
        require(old.is_none(), "closed streams are detected", || {
            format!("stream {old:?} has been closed for {DETECTION_MS} ms")
        })
    }
}
