//! Allocation cycles with exclusions.

use std::sync::Arc;

use super::World;
use crate::allocator::Exclusions;
use crate::{Command, Context, Reply};

impl World {
    /// Decides a command that makes offers, with exclusions. Returns `None` for any other command.
    pub fn cycle(&mut self, without: &Exclusions, command: &Command) -> Option<Reply> {
        let (seed, settings) = (self.events.len() as u64, Arc::new(self.settings.clone()));
        let context = Context { now: self.now, seed, principal: None, settings };
        let before = self.state.clone();
        let decision = without.decide(&mut self.state, &context, command)?;
        Some(self.take(&before, command, decision))
    }
}
