//! Tracks the one allocation cycle that an allocator module is working on. Demand accumulates in the meantime.

use statemachine::Command;
use statemachine::allocator::Allocate;

#[derive(Debug, Default)]
pub(crate) struct Delegation {
    /// A cycle that the shell has yet to send to the module.
    pub(crate) request: Option<Allocate>,
    /// The command that completes the cycle, to be decided in the next loop iteration.
    pub(crate) response: Option<Command>,
    is_pending: bool,
}

impl Delegation {
    pub(crate) fn is_pending(&self) -> bool {
        self.is_pending
    }

    pub(crate) fn begin(&mut self, cycle: Allocate) {
        self.request = Some(cycle);
        self.is_pending = true;
    }

    /// Ends the cycle if its response has arrived.
    pub(crate) fn finish(&mut self) -> Option<Command> {
        let command = self.response.take()?;
        self.is_pending = false;
        Some(command)
    }
}
