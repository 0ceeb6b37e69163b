//! Paths of sandboxes in the work directory.

use std::path::{Path, PathBuf};

use crate::container_id;
use crate::keys::ExecutorKey;

/// Name of the link to an executor's newest sandbox, beside it.
pub const LATEST: &str = "latest";

/// Name of the directory that has the output of a run's indexes without a sandbox. It takes the place of a container's id.
pub const ARCHIVE: &str = "archive";
/// The file in it that grows with each index.
pub const ARCHIVE_RECORDS: &str = "records";

/// Returns the sandbox of an executor's container, in the layout of Mesos.
pub fn path(
    work_dir: &Path,
    agent_id: &str,
    executor: &ExecutorKey,
    container_id: &str,
) -> PathBuf {
    runs(work_dir, agent_id, executor).join(container_id)
}

/// Returns the parent of all sandboxes of an executor.
pub fn runs(work_dir: &Path, agent_id: &str, executor: &ExecutorKey) -> PathBuf {
    executors(work_dir, agent_id, &executor.framework_id).join(&executor.executor_id).join("runs")
}

/// Returns the directory of a framework's executors.
pub fn executors(work_dir: &Path, agent_id: &str, framework_id: &str) -> PathBuf {
    work_dir.join("slaves").join(agent_id).join("frameworks").join(framework_id).join("executors")
}

/// Returns the framework and executor ids in the path of an executor's sandbox, or of a directory in it.
pub fn executor_of(sandbox: &Path) -> Option<(&str, &str)> {
    let parts: Vec<&str> = sandbox.to_str()?.split('/').collect();
    parts.windows(7).find_map(|window| match *window {
        ["slaves", _, "frameworks", framework, "executors", executor, "runs"] => {
            Some((framework, executor))
        }
        _ => None,
    })
}

/// Returns the sandbox of a nested container.
pub fn nested(parent: &Path, container_id: &str) -> PathBuf {
    parent.join("containers").join(container_id::own(container_id))
}

/// Directory of the sandboxes of standalone containers, in the agent's work directory.
pub const STANDALONE: &str = "containers";

/// Returns the sandbox of a standalone container.
pub fn standalone(work_dir: &Path, container_id: &str) -> PathBuf {
    work_dir.join(STANDALONE).join(container_id)
}

/// Returns whether a path is a sandbox or is inside one.
pub fn is_in_one(work_dir: &Path, path: &Path) -> bool {
    let is_below = |top, depth| {
        path.strip_prefix(work_dir.join(top)).is_ok_and(|rest| rest.components().count() >= depth)
    };
    // <agent>/frameworks/<framework>/executors/<executor>/runs/<container>
    is_below("slaves", 7) || is_below(STANDALONE, 1)
}

/// Returns the ancestor of a sandbox that is closed to other users: the directory of its executor, or that of all
/// standalone containers.
pub fn private_parent<'a>(work_dir: &Path, sandbox: &'a Path) -> Option<&'a Path> {
    sandbox.ancestors().find(|ancestor| {
        let Ok(rest) = ancestor.strip_prefix(work_dir) else { return false };
        // slaves/<agent>/frameworks/<framework>/executors/<executor>
        rest == Path::new(STANDALONE) || rest.starts_with("slaves") && rest.iter().count() == 6
    })
}
