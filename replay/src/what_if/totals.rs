//! The capacity of the cluster over time. Revocable resources are lent capacity, and do not add to it.

use statemachine::resources::Quantities;
use statemachine::{State, Time};

#[derive(Debug, Default)]
pub(super) struct Totals {
    /// Each with the time from which it applies.
    pub(super) steps: Vec<(Time, Quantities)>,
    /// The allocator's total at the last step, which includes revocable resources.
    seen: Quantities,
}

impl Totals {
    /// Adds a step if the capacity may have changed.
    pub(super) fn note(&mut self, at: Time, state: &State) {
        if self.seen == state.book.total {
            return;
        }
        self.seen = state.book.total.clone();
        self.steps.push((at, state.capacity()));
    }
}
