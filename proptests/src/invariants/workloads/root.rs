//! With `--root-submissions=false`, no later launch runs as root.

use statemachine::{EventNumber, State};

use super::process::Process;
use crate::invariants::{Violation, require};

/// From when the flag applies.
#[derive(Debug, Default)]
pub struct Root {
    /// The last term whose leader may lack the flag.
    after_term: Option<u64>,
    /// The last event that such a leader may have decided.
    last_allowed: EventNumber,
    is_forbidden: bool,
}

impl Root {
    /// Records that the leaders of all later terms have the flag.
    pub fn forbid_after(&mut self, term: u64) {
        self.after_term.get_or_insert(term);
    }

    pub(super) fn observe(&mut self, cluster: &State) {
        if !self.is_forbidden {
            self.is_forbidden = self.after_term.is_some_and(|it| cluster.cluster.term > it);
            self.last_allowed = cluster.cluster.events;
        }
    }

    /// Starts again from the restored master's first entry, because a backup may have launches that are older.
    pub(super) fn restored(&mut self) {
        (self.after_term, self.is_forbidden) = (self.after_term.map(|_| 0), false);
    }

    pub(super) fn started(
        &self,
        process: &Process,
        launched: Option<EventNumber>,
    ) -> Result<(), Violation> {
        let is_late = self.is_forbidden && launched.is_some_and(|it| it > self.last_allowed);
        require(
            !is_late || !process.start.is_root,
            "no task runs as root once that is forbidden",
            || process.task.clone(),
        )
    }
}
