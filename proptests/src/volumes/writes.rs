//! Accounts for every acknowledged write, including those of a writer on a host that is cut off.

use std::collections::BTreeSet;

use super::hosts::Host;
use crate::invariants::{Violation, require};

pub(super) const WRITES: &str =
    "every write is in its volume or in a named copy, or was deleted by name or lost with its disk";

/// The former data of a volume, which its host has set aside.
#[derive(Debug)]
pub(super) struct KeptCopy {
    pub(super) id: String,
    pub(super) content: u64,
    /// Whether the leader reports that it may have newer data than the volume.
    pub(super) is_conflict: bool,
}

/// Volumes are named by their persistence ids.
#[derive(Debug, Default)]
pub(super) struct Writes {
    /// The writes that no later one has built on. A copy with such a write has all that came before it.
    newest: BTreeSet<(String, u64)>,
    /// The volumes whose data a requested restore has replaced.
    pub(super) replaced: BTreeSet<String>,
    /// The writes that were on a lost disk. A move may have left one in a copy that nothing has named.
    pub(super) lost: BTreeSet<(String, u64)>,
    /// The volumes that a confirmed plan destroys.
    pub(super) doomed: BTreeSet<String>,
}

impl Writes {
    /// Records a write to a copy whose latest write was `former`.
    pub(super) fn append(&mut self, id: &str, former: u64, write: u64) {
        self.newest.remove(&(id.to_owned(), former));
        self.newest.insert((id.to_owned(), write));
    }

    /// Gives up the writes to a volume if a plan has named it. Returns whether one has.
    pub(super) fn delete(&mut self, id: &str) -> bool {
        let is_named = self.doomed.contains(id);
        if is_named {
            self.give_up(id);
        }
        is_named
    }

    pub(super) fn give_up(&mut self, id: &str) {
        self.newest.retain(|(own, _)| own != id);
    }

    /// Returns whether the plan of a restore, or the report of a conflict, has named a copy.
    pub(super) fn is_named(&self, copy: &KeptCopy) -> bool {
        copy.is_conflict || self.replaced.contains(&copy.id)
    }

    fn is_stored(&self, (id, write): &(String, u64), hosts: &[Host]) -> bool {
        hosts.iter().any(|host| {
            host.volumes.get(id) == Some(write)
                || host
                    .kept
                    .iter()
                    .filter(|it| self.is_named(it) || self.lost.contains(&(id.clone(), *write)))
                    .any(|it| it.content == *write && it.id == *id)
        })
    }

    /// Gives up the writes that only a disk had which was lost since the last check.
    pub(super) fn forget_lost(&mut self, hosts: &[Host]) {
        self.newest = self.newest.iter().filter(|it| self.is_stored(it, hosts)).cloned().collect();
    }

    pub(super) fn check(&self, hosts: &[Host]) -> Result<(), Violation> {
        let missing = self.newest.iter().find(|it| !self.is_stored(it, hosts));
        require(missing.is_none(), WRITES, || format!("no host has {missing:?}"))
    }
}
