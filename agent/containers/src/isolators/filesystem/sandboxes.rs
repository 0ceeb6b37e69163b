//! Decides which other sandboxes a container without an image can access (`--visible-sandboxes`).

use std::path::Path;

use agent_config::VisibleSandboxes;

/// The JVM options of a Spark executor, which Spark's scheduler always sets.
const SPARK_OPTIONS: &str = "SPARK_EXECUTOR_OPTS";
const NO_LOCAL_SHUFFLE: &str = "-Dspark.shuffle.readHostLocalDisk=false";

/// Returns the ancestor of an executor's sandbox that contains the visible sandboxes, if there are others.
pub(super) fn visible_ancestor<'a>(
    work_dir: &Path,
    sandbox: &'a Path,
    scope: Option<VisibleSandboxes>,
) -> Option<&'a Path> {
    // The layout is `slaves/<agent>/frameworks/<framework>/...`.
    let depth = match scope? {
        VisibleSandboxes::Framework => 4,
        VisibleSandboxes::All => 3,
        VisibleSandboxes::Own => return None,
    };
    let top = work_dir.join("slaves");
    let is_at_depth =
        |it: &&Path| it.strip_prefix(&top).is_ok_and(|rest| rest.iter().count() + 1 == depth);
    sandbox.ancestors().find(is_at_depth)
}

/// Makes a Spark executor fetch shuffle blocks over the network. By default it reads those of executors on the same host
/// from their sandboxes. The executor's own options come later and take precedence.
pub(super) fn disable_local_shuffle(environment: &mut [(String, String)]) {
    for (_, options) in environment.iter_mut().filter(|(name, _)| name == SPARK_OPTIONS) {
        *options = format!("{NO_LOCAL_SHUFFLE} {options}");
    }
}
