//! Reads and calls are linearizable: each reflects every result that any client received before it.

use super::{Violation, require};
use crate::sim_event::Call;

/// The newest entry whose effects a client has seen.
#[derive(Debug, Default)]
pub struct Reads {
    known: usize,
}

impl Reads {
    /// Records that a client received a result that depends on the entries up to `index`.
    pub(crate) fn observed(&mut self, index: usize) {
        self.known = self.known.max(index);
    }

    /// Returns the entry that a read starting now must reflect.
    pub fn known(&self) -> usize {
        self.known
    }
}

/// Checks a read that was served at entry `index` and began when clients had seen entry `known`.
pub fn answered(master: u8, index: usize, known: usize) -> Result<(), Violation> {
    require(index >= known, "reads are never stale", || {
        format!("master {master} shows entry {index}, and entry {known} was already visible")
    })
}

/// Checks a call that was decided at entry `index`.
pub(super) fn decided(call: Call, index: usize) -> Result<(), Violation> {
    require(index >= call.known, "decisions are never stale", || {
        format!("{call:?} was decided at entry {index}")
    })
}
