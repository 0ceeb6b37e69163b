//! Closing an old stream does not affect its successor, closed streams are detected, and calls on a
//! superseded stream are rejected.

use std::collections::BTreeMap;

use statemachine::{Event, FrameworkId, Session, State};

use super::{Fact, Violation, demand};

/// After so long a leader that decides undisturbed has noticed that a stream is over.
const NOTICED_MS: u64 = 12_000;

/// Streams that have broken, whether or not their ends have noticed, and those that took their places.
#[derive(Debug, Default)]
pub struct Streams {
    over: BTreeMap<Session, u64>,
    current: BTreeMap<FrameworkId, Session>,
}

impl Streams {
    /// A stream breaks.
    pub fn over(&mut self, session: Session, now: u64) {
        self.over.insert(session, now);
    }

    /// A scheduler hears that its framework is subscribed.
    pub fn subscribed(&mut self, framework: FrameworkId, session: Session) {
        self.current.insert(framework, session);
    }

    /// Whether the framework has known of a newer stream than this one.
    pub fn is_replaced(&self, framework: FrameworkId, session: Session) -> bool {
        self.current.get(&framework).is_some_and(|current| *current > session)
    }

    pub(super) fn event(&self, fact: &Fact<'_>) -> Result<(), Violation> {
        let session = match fact.event {
            Event::FrameworkDisconnected(gone) => {
                fact.before.frameworks.get(&gone.id).and_then(|framework| framework.session())
            }
            Event::AgentDisconnected(gone) => {
                fact.before.agents.get(&gone.id).and_then(|agent| agent.session())
            }
            _ => None,
        };
        demand(
            session.is_none_or(|session| self.over.contains_key(&session)),
            "open streams stay connected",
            || format!("{} of stream {session:?}", fact.event.name()),
        )
    }

    /// Looks for streams that a settled leader takes to be whole.
    pub(super) fn waited(&self, state: &State, now: u64) -> Result<(), Violation> {
        let frameworks = state.frameworks.values().filter_map(|framework| framework.session());
        let agents = state.agents.values().filter_map(|agent| agent.session());
        let is_old =
            |session: &Session| self.over.get(session).is_some_and(|at| at + NOTICED_MS < now);
        let old = frameworks.chain(agents).find(is_old);
        demand(old.is_none(), "closed streams are detected", || {
            format!("stream {old:?} has been closed for {NOTICED_MS} ms")
        })
    }
}
