//! Paths of sandboxes in the work directory.

use std::path::{Path, PathBuf};

use crate::container_id;
use crate::keys::ExecutorKey;

/// Name of the link to an executor's newest sandbox, beside it.
pub const LATEST: &str = "latest";

/// The sandbox of a container (semantics 268).
pub fn path(
    work_dir: &Path,
    agent_id: &str,
    executor: &ExecutorKey,
    container_id: &str,
) -> PathBuf {
    runs(work_dir, agent_id, executor).join(container_id)
}

/// Directory of all sandboxes of an executor.
pub fn runs(work_dir: &Path, agent_id: &str, executor: &ExecutorKey) -> PathBuf {
    work_dir
        .join("slaves")
        .join(agent_id)
        .join("frameworks")
        .join(&executor.framework_id)
        .join("executors")
        .join(&executor.executor_id)
        .join("runs")
}

/// The sandbox of a task's container in its executor's.
pub fn nested(parent: &Path, container_id: &str) -> PathBuf {
    parent.join("containers").join(container_id::own(container_id))
}

/// Directory of the sandboxes of standalone containers, in the agent's work directory.
pub const STANDALONE: &str = "containers";

/// The sandbox of a standalone container.
pub fn standalone(work_dir: &Path, container_id: &str) -> PathBuf {
    work_dir.join(STANDALONE).join(container_id)
}

/// Whether a path is one sandbox, or lies in one.
pub fn is_in_one(work_dir: &Path, path: &Path) -> bool {
    let is_below = |top, depth| {
        path.strip_prefix(work_dir.join(top)).is_ok_and(|rest| rest.components().count() >= depth)
    };
    // <agent>/frameworks/<framework>/executors/<executor>/runs/<container>
    is_below("slaves", 7) || is_below(STANDALONE, 1)
}
