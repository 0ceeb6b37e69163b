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
    /// Whether masters with the flag have restored a backup. Their terms may be lower than `after_term`.
    is_restored: bool,
}

impl Root {
    /// Records that the leaders of all later terms have the flag.
    pub fn forbid_after(&mut self, term: u64) {
        self.after_term.get_or_insert(term);
    }

    pub(super) fn observe(&mut self, cluster: &State, detects_restore: bool) {
        if !self.is_forbidden {
            self.is_forbidden = self.after_term.is_some_and(|it| cluster.cluster.term > it)
                || self.is_restored && detects_restore;
            self.last_allowed = cluster.cluster.events;
        }
    }

    /// Starts again from the restored master's first entry, because a backup may have launches that are older. Its log may
    /// have some that no master had committed.
    pub(super) fn restored(&mut self) {
        (self.is_restored, self.is_forbidden) = (self.after_term.is_some(), false);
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
