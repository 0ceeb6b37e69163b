//! Reads and calls are linearizable: each reflects every result that any client received before it.

use super::{Violation, demand};
use crate::happening::Call;

/// How far clients know the history.
#[derive(Debug, Default)]
pub struct Reads {
    known: usize,
}

impl Reads {
    /// A client is told something that rests on everything up to this entry.
    pub(crate) fn told(&mut self, index: usize) {
        self.known = self.known.max(index);
    }

    /// What a read that begins now has to see.
    pub fn known(&self) -> usize {
        self.known
    }
}

/// A master answers a read from the state at entry `index`, though clients `known` more when it began.
pub fn answered(master: u8, index: usize, known: usize) -> Result<(), Violation> {
    demand(index >= known, "reads are never stale", || {
        format!("master {master} shows entry {index}, and entry {known} was already visible")
    })
}

/// A call is answered by a decision on the state at entry `index` or after it.
pub(super) fn decided(call: Call, index: usize) -> Result<(), Violation> {
    demand(index >= call.known, "decisions are never stale", || {
        format!("{call:?} was decided at entry {index}")
    })
}
