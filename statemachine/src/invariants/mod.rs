//! Invariants of every reachable state, checked by tests, by simulations and by `replay verify`.
//!
//! Checks are incremental: each examines only the changed items and their dependents. A whole state is checked as
//! a change from the empty state.

mod change;
mod deadlines;
mod drains;
mod lingering;
mod maintenance;
mod offers;
mod operations;
mod resources;
mod tasks;
#[cfg(test)]
mod tests;

use std::fmt;

use self::change::Change;
use crate::state::State;

/// A broken invariant: a fault of this crate or a journal that was tampered with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Which invariant.
    pub invariant: &'static str,
    /// What breaks it, with the ids concerned.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.text)
    }
}

/// Everything that is broken in `state`; empty when all is well.
pub fn check(state: &State) -> Vec<Violation> {
    check_change(&State::default(), state)
}

/// What a change has broken in a state in which nothing was. Takes as long as much has changed.
pub fn check_change(before: &State, after: &State) -> Vec<Violation> {
    let change = Change::new(before, after);
    [
        deadlines::check(&change),
        drains::check(&change),
        lingering::check(&change),
        maintenance::check(&change),
        offers::check(&change),
        operations::check(&change),
        resources::check(&change),
        tasks::check(&change),
    ]
    .concat()
}

/// A violation when `holds` is false.
fn demand(
    violations: &mut Vec<Violation>,
    invariant: &'static str,
    holds: bool,
    text: impl FnOnce() -> String,
) {
    if !holds {
        violations.push(Violation { invariant, text: text() });
    }
}
