//! The record, outside the cluster, of what each volume must contain and which task writes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use statemachine::TaskId;

use super::writes::Writes;
use crate::invariants::{Violation, require};

pub(super) const CONTENT: &str = "a volume has its latest data";
pub(super) const WRITER: &str = "a volume has at most one writer";
pub(super) const RETAINED: &str = "replaced data is retained";
pub(super) const SPACE: &str = "a second copy needs no quota";
pub(super) const RESTORABLE: &str = "a lost volume can be restored";
pub(super) const SETTLED: &str = "each volume ends with one owner and one writer";
pub(super) const UNREQUESTED: &str = "restored masters repeat no transfer";

/// The number of the latest write to each volume, by its persistence id.
pub(super) type Contents = BTreeMap<String, u64>;
pub(super) const EMPTY: u64 = 0;

#[derive(Default)]
pub(super) struct Ledger {
    /// By [`title`].
    expected: BTreeMap<String, u64>,
    /// By [`title`]. A restore takes a volume from its writer on a host that is cut off.
    writers: BTreeMap<String, TaskId>,
    writes: u64,
    pub(super) acknowledged: Writes,
    /// The ids of the volumes whose disks have returned to an earlier state. No task may get them until they are restored.
    pub(super) reverted: BTreeSet<String>,
    pub(super) snapshots: BTreeMap<Arc<str>, Contents>,
    pub(super) trace: Vec<String>,
}

/// Returns the end of a persistence id, which an empty replacement of the volume would have too.
pub(super) fn name(id: &str) -> &str {
    id.split_once('#').map_or(id, |it| it.1)
}

/// Returns the service of a task, or the service or group of a volume.
pub(super) fn owner(id: &str) -> String {
    format!("/{}", id.split_once(".instance-").map_or(id, |it| it.0).replace('_', "/"))
}

/// Returns the name that plans have for a volume, such as `/shop/db/data#0`.
pub(super) fn title(id: &str) -> String {
    format!("{}/{}", owner(id), name(id).trim_end_matches("#group"))
}

impl Ledger {
    pub(super) fn check(&self, id: &str, found: u64, place: &str) -> Result<(), Violation> {
        let expected = self.expected.get(&title(id)).copied().unwrap_or(EMPTY);
        require(found == expected, CONTENT, || {
            format!("{place} has write {found} of {id}, not {expected}")
        })
    }

    pub(super) fn mount(&mut self, id: &str, task: &TaskId, found: u64) -> Result<(), Violation> {
        let other = self.writers.insert(title(id), task.clone());
        require(other.is_none(), WRITER, || format!("{task} starts beside {other:?}"))?;
        self.check(id, found, task)
    }

    pub(super) fn unmount(&mut self, task: &TaskId) {
        self.writers.retain(|_, it| *it != *task);
    }

    pub(super) fn writer(&self, id: &str) -> Option<&TaskId> {
        self.writers.get(&title(id))
    }

    /// Returns the new content of the task's copy.
    pub(super) fn write(&mut self, id: &str, task: &TaskId, former: u64) -> u64 {
        self.writes += 1;
        self.acknowledged.append(id, former, self.writes);
        if self.writer(id) == Some(task) {
            self.expected.insert(title(id), self.writes);
        }
        self.writes
    }

    /// Records that a volume has returned to a backup.
    pub(super) fn restore(&mut self, id: &str, content: u64) {
        self.writers.remove(&title(id));
        self.expected.insert(title(id), content);
        self.reverted.remove(id);
        self.acknowledged.replaced.insert(id.to_owned());
    }

    /// Records that a volume was deleted by name, so that its successor starts empty.
    pub(super) fn destroy(&mut self, title: &str) {
        self.writers.remove(title);
        self.expected.remove(title);
    }
}
