//! Selects the planted bug for the simulation's mutation tests.

use std::cell::Cell;

thread_local! {
    static BUG: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Enables the bug with this name on the current thread.
pub fn plant(bug: Option<&'static str>) {
    BUG.set(bug);
}

pub(crate) fn planted(bug: &str) -> bool {
    BUG.get() == Some(bug)
}
