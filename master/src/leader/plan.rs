//! Commands that can only be built from the leader's working state.

use std::fmt;

use statemachine::{Command, EventNumber, Rejection, State};

type Build = dyn FnOnce(&State, EventNumber) -> Result<Command, Rejection> + Send + Sync;

/// Builds a command immediately before it is decided, so that no other decision comes in between.
pub(crate) struct Plan {
    build: Box<Build>,
    /// The last event before the leader's election. Set by the leader.
    pub(super) term_start: EventNumber,
}

impl Plan {
    /// Wraps a function of the working state and the last event before the leader's election.
    pub(crate) fn new(
        build: impl FnOnce(&State, EventNumber) -> Result<Command, Rejection> + Send + Sync + 'static,
    ) -> Self {
        Self { build: Box::new(build), term_start: EventNumber::default() }
    }

    pub(super) fn command(self, state: &State) -> Result<Command, Rejection> {
        (self.build)(state, self.term_start)
    }
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Plan")
    }
}
