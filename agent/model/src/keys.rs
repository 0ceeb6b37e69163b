//! Identifiers of tasks and executors.

use protocol::v1;
use serde::{Deserialize, Serialize};

/// One task of one framework.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TaskKey {
    pub framework_id: String,
    pub task_id: String,
}

impl TaskKey {
    /// Returns the key of a status update's task.
    pub fn of(framework_id: &str, status: &v1::TaskStatus) -> Self {
        Self { framework_id: framework_id.to_owned(), task_id: status.task_id.value.clone() }
    }
}

/// One executor of one framework. A command task's executor has the id of its task.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ExecutorKey {
    pub framework_id: String,
    pub executor_id: String,
}
