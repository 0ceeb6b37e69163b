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

use crate::model::state::State;
use change::Change;

/// A violated invariant, caused by a bug in this crate or by a modified journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's name.
    pub invariant: &'static str,
    /// A description with the ids involved.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.text)
    }
}

/// Returns all violations in `state`.
pub fn check(state: &State) -> Vec<Violation> {
    check_change(&State::default(), state)
}

/// Returns the violations that a change introduced into a valid state. The cost is proportional to the size of the
/// change.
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

/// Adds a violation if `holds` is false.
fn ensure(
    violations: &mut Vec<Violation>,
    invariant: &'static str,
    holds: bool,
    text: impl FnOnce() -> String,
) {
    if !holds {
        violations.push(Violation { invariant, text: text() });
    }
}
