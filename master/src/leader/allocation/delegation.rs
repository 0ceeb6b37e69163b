//! Tracks the one allocation cycle that an allocator module is working on. Demand accumulates in the meantime.

use statemachine::Command;
use statemachine::allocator::{Allocate, ProposeOffers};

#[derive(Debug, Default)]
pub(crate) struct Delegation {
    /// A cycle that the shell has yet to send to the module.
    pub(crate) request: Option<Allocate>,
    /// The command that completes the cycle, to be decided in the next loop iteration.
    pub(crate) response: Option<Command>,
    /// The pending cycle, with the excluded agents.
    pending: Option<Allocate>,
}

impl Delegation {
    pub(crate) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Starts a cycle, of which the module receives only the `candidates`.
    pub(crate) fn begin(&mut self, cycle: Allocate, candidates: Allocate) {
        self.request = Some(candidates);
        self.pending = Some(cycle);
    }

    /// Ends the cycle if its response has arrived.
    pub(crate) fn finish(&mut self) -> Option<Command> {
        let mut command = self.response.take()?;
        // The excluded agents still receive inverse offers.
        if let Command::Allocate(cycle) | Command::ProposeOffers(ProposeOffers { cycle, .. }) =
            &mut command
            && let Some(whole) = self.pending.take()
        {
            *cycle = whole;
        }
        self.pending = None;
        Some(command)
    }
}
