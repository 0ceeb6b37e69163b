//! The input and the result of a check.

pub use statemachine::invariants::Violation;
use statemachine::{Event, State, Time};

/// One committed event, with the state before and after it.
#[derive(Clone, Copy, Debug)]
pub struct Transition<'a> {
    /// When it was decided.
    pub at: Time,
    /// The command that caused it.
    pub cause: &'a str,
    /// The event.
    pub event: &'a Event,
    /// The state before it.
    pub before: &'a State,
    /// The state after it.
    pub after: &'a State,
}

/// Returns a violation unless `holds`.
pub(crate) fn require(
    holds: bool,
    invariant: &'static str,
    text: impl FnOnce() -> String,
) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { invariant, text: text() }) }
}
