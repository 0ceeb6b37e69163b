//! What administrators grant besides memberships: directories of the hosts, and roles for frameworks.

use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The maximum number of a namespace's shared directories and granted ports, and of a framework's users.
pub(super) const GRANTED_MAX: usize = 100;
const PATH_BYTES_MAX: usize = 4096;

/// How a namespace may mount a directory of the hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareMode {
    ReadOnly,
    ReadWrite,
}

/// What the principal of a Mesos framework may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkGrant {
    /// The role that it may use, with its descendants.
    pub role: Arc<str>,
    /// The Unix users of its tasks.
    pub users: Vec<Arc<str>>,
    /// Whether it may call the scheduler API without TLS.
    pub allows_plaintext: bool,
}

/// Requires the only spelling of a path, because mounts are compared with it as text.
pub(super) fn check_path(path: &str) -> Result<(), String> {
    let is_normal = |rest: &str| rest.split('/').all(|part| !matches!(part, "" | "." | ".."));
    if path.strip_prefix('/').is_some_and(is_normal)
        && path.len() <= PATH_BYTES_MAX
        && !path.contains(char::is_control)
    {
        return Ok(());
    }
    Err("a shared directory must be an absolute path other than /, without . and ..".into())
}

/// Returns whether a task that mounts `outer` could replace `inner` by a symlink.
pub(super) fn controls(outer: &str, mode: ShareMode, inner: &str) -> bool {
    mode == ShareMode::ReadWrite && outer != inner && Path::new(inner).starts_with(outer)
}
