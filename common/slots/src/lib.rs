//! Task slots: one task of an array runs further indexes in its container, for as long as they are short and succeed.
//!
//! The launch message allows a task to be a slot. An agent that ignores this runs only the task's own index. Any other
//! agent sends the slot's [`Progress`] after that index has succeeded, and receives [`Assignment`]s of committed indexes.
//! Both may be lost: a slot without work exits, and the report in its terminal update states how far it got.
//!
//! A *position* counts a slot's indexes from 0, which is the task's own.

mod message;
mod queue;
mod removal;
mod usage;

pub use message::{Assignment, Next, Progress, Report};
pub use queue::{QUEUED_MAX, Queue, SHORT_INDEX, Step};
pub use removal::Removal;
pub use usage::{Accounting, Usage};

/// The variable that holds a task's index.
pub const INDEX_VARIABLE: &str = "MESOLITH_JOB_INDEX";
/// The variable that holds the line of the job's values that belongs to the index.
pub const VALUE_VARIABLE: &str = "MESOLITH_JOB_VALUE";

/// Returns the id under which an index runs in the slot of `task`. The id of a job's task ends with its index.
pub fn task_of_index(task: &str, index: u32) -> String {
    format!("{}.{index}", task.rsplit_once('.').map_or(task, |(run, _)| run))
}
