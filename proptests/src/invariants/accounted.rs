//! Every launch that returned 202 is journaled as launched or rejected, and none is launched twice.

use std::collections::BTreeSet;

use statemachine::{Event, FrameworkId, TaskId, TaskKey};

use super::{Transition, Violation, require};

/// The launches recorded in the journal.
#[derive(Debug, Default)]
pub struct Accounted {
    launched: BTreeSet<TaskKey>,
    rejected: BTreeSet<TaskKey>,
}

impl Accounted {
    pub(super) fn event(&mut self, transition: &Transition<'_>) -> Result<(), Violation> {
        match transition.event {
            Event::TaskLaunched(launched) => {
                let is_new = self.launched.insert(launched.key.clone());
                require(is_new, "no task is launched twice", || format!("{:?}", launched.key))
            }
            Event::GroupLaunched(group) => {
                let framework = group.framework;
                group.tasks.iter().try_for_each(|task| {
                    let key = TaskKey { framework, task: task.id.clone() };
                    let is_new = self.launched.insert(key.clone());
                    require(is_new, "no task is launched twice", || format!("{key:?}"))
                })
            }
            Event::TaskRefused(rejected) => {
                let (framework, task) = (rejected.framework, rejected.task.clone());
                self.rejected.insert(TaskKey { framework, task });
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Checks an ACCEPT of these tasks for which a scheduler received 202.
    pub fn promised(&self, framework: FrameworkId, tasks: &[TaskId]) -> Result<(), Violation> {
        let unknown = tasks.iter().find(|task| {
            let key = TaskKey { framework, task: TaskId::clone(task) };
            !self.launched.contains(&key) && !self.rejected.contains(&key)
        });
        require(unknown.is_none(), "an accepted launch is in the journal", || {
            format!("task {unknown:?} of framework {framework}")
        })
    }
}
