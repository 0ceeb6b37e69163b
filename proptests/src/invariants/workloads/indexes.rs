//! An index starts only after its commit and only once per attempt, and the masters count only real successes, once.

use std::collections::BTreeSet;

use scheduler_core::Event;
use scheduler_core::model::Verdict;
use task_slots::task_of_index;

use super::Workloads;
use crate::invariants::{Violation, require};

/// The attempts of jobs, by the id that each would have as a task of its own.
#[derive(Debug, Default)]
pub struct Indexes {
    /// Those that the masters have committed to a task slot.
    committed: BTreeSet<String>,
    started: BTreeSet<String>,
    succeeded: BTreeSet<String>,
    /// Those whose success the masters have recorded.
    counted: BTreeSet<String>,
}

impl Indexes {
    /// Records that an index has exited with success.
    pub fn succeeded(&mut self, task: &str) {
        self.succeeded.insert(task.to_owned());
    }

    /// Checks the events of a committed entry.
    pub(super) fn entry(&mut self, events: &[Event]) -> Result<(), Violation> {
        for event in events {
            match event {
                Event::TaskSlotAdvanced { advance, .. } => {
                    let id = |index| task_of_index(&advance.task, index);
                    self.committed.extend(advance.queued.iter().copied().map(id));
                    advance.succeeded().try_for_each(|index| self.count(id(index)))?;
                }
                Event::AttemptEnded { task, index, end, .. }
                    if end.verdict == Verdict::Succeeded =>
                {
                    self.count(task_of_index(task, *index))?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn count(&mut self, task: String) -> Result<(), Violation> {
        require(self.succeeded.contains(&task), "a recorded success has happened", || {
            task.clone()
        })?;
        require(self.counted.insert(task.clone()), "an index completes once", || task)
    }

    /// A restored journal counts again what it has lost.
    pub(super) fn restored(&mut self) {
        self.counted.clear();
    }
}

impl Workloads {
    /// Checks an attempt that starts, in a task slot or as a task of its own.
    pub fn index_started(&mut self, task: &str, is_queued: bool) -> Result<(), Violation> {
        let is_committed = !is_queued || self.indexes.committed.contains(task);
        require(is_committed, "an index starts after its commit", || task.to_owned())?;
        // A restored scheduler cannot know the ids of the tasks that started and ended after the backup.
        let is_new = self.indexes.started.insert(task.to_owned()) || self.restores > 0;
        require(is_new, "an attempt starts once", || task.to_owned())
    }
}
