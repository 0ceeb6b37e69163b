//! What the scheduler retains while a launch waits for its hooks.

use std::collections::BTreeMap;

use statemachine::Time;

use crate::model::Path;

pub(super) const POLL_MS: u64 = 10;

/// What a postponed launch needs for its repetition.
#[derive(Debug, Default)]
pub(super) struct Postponed {
    /// Set while placement waits.
    pub(super) poll_at: Option<Time>,
    /// Replaces the random values of placement until the next launch.
    pub(super) seed: Option<u64>,
    /// What the id of each service's next instance is derived from.
    pub(super) identities: BTreeMap<Path, (u64, Time)>,
}

impl Postponed {
    /// Returns whether placement waits. It does not after the clock was set back.
    pub(super) fn is_paused(&self, now: Time) -> bool {
        self.poll_at.is_some_and(|at| at.since_ms(now) <= POLL_MS)
    }
}
