//! Where containers have what they change of their images: in the work directory, since it may be much, and a runtime directory
//! that is elsewhere may be small.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::{IsolateError, Isolator, in_words};
use crate::config::Config;
use crate::remove::remove;

/// The runtime directory in the work directory, unless a flag names another.
pub(crate) const RUN: &str = "run";

/// Where those of a container are.
pub(super) fn changes(work_dir: &Path, container_id: &str) -> PathBuf {
    work_dir.join(RUN).join(container_id).join("root")
}

/// Makes the place for all of them. Errors say in words what is wrong.
pub(super) fn make_place(work_dir: &Path) -> Result<(), String> {
    let run = work_dir.join(RUN);
    // There may be setuid programs among the changes.
    fs::create_dir_all(&run)
        .and_then(|()| fs::set_permissions(&run, Permissions::from_mode(0o700)))
        .map_err(|error| format!("cannot make {}: {error}", run.display()))
}

/// Removes them, also if it was an earlier agent with other isolators that gave the container an image.
#[derive(Debug)]
pub(super) struct ImageChanges {
    run: PathBuf,
    runtime_dir: PathBuf,
}

impl ImageChanges {
    /// Nothing if they are in the runtime directories of their containers, with which they go.
    pub(super) fn new(config: &Config) -> Option<Self> {
        let (run, runtime_dir) = (config.work_dir.join(RUN), config.runtime_dir());
        let run = run.canonicalize().unwrap_or(run);
        (run != runtime_dir).then_some(Self { run, runtime_dir })
    }
}

impl Isolator for ImageChanges {
    fn name(&self) -> &'static str {
        "filesystem/changes"
    }

    fn recover(&self, known: &BTreeSet<String>) {
        let all = fs::read_dir(&self.run).into_iter().flatten().flatten();
        let ids = all.filter_map(|entry| entry.file_name().into_string().ok());
        for container_id in ids.filter(|id| !known.contains(id)) {
            if let Err(error) = self.cleanup(&container_id) {
                tracing::warn!(container_id, error = in_words(&error), "cannot clean up");
            }
        }
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        let own = self.run.join(container_id);
        if self.runtime_dir.starts_with(&own) {
            return Ok(());
        }
        let doing = || format!("cannot remove {}", own.display());
        remove(&own).map_err(|source| IsolateError::Io { doing: doing(), source })
    }
}
