//! Where containers have what they change of their images: in the work directory, since it may be much, and a runtime directory
//! that is elsewhere may be small.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::{IsolateError, Isolator, container_id, in_words};
use crate::config::Config;
use crate::remove::remove;
use crate::shim::image_root::{COPY, UPPER};

/// The runtime directory in the work directory, unless a flag names another.
pub(crate) const RUN: &str = "run";
/// A container's changes, in its directory there.
const ROOT: &str = "root";

/// Where those of a container are.
pub(super) fn changes(work_dir: &Path, container_id: &str) -> PathBuf {
    work_dir.join(RUN).join(container_id).join(ROOT)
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
}

impl ImageChanges {
    /// Nothing if they are in the runtime directories of their containers, with which they go.
    pub(super) fn new(config: &Config) -> Option<Self> {
        let run = config.work_dir.join(RUN);
        let run = run.canonicalize().unwrap_or(run);
        (run != config.runtime_dir()).then_some(Self { run })
    }

    /// Clients give names of their own. But the directory may be a link or a mount, and hold what is somebody else's.
    fn is_containers(&self, name: &str) -> bool {
        let root = self.run.join(name).join(ROOT);
        let of_volumes = fs::read_dir(&root).into_iter().flatten().flatten().map(|it| it.path());
        let holds_changes = |image: PathBuf| [UPPER, COPY].iter().any(|it| image.join(it).is_dir());
        container_id::is_one(name) || of_volumes.chain([root]).any(holds_changes)
    }
}

impl Isolator for ImageChanges {
    fn name(&self) -> &'static str {
        "filesystem/changes"
    }

    fn recover(&self, known: &BTreeSet<String>) {
        let all = fs::read_dir(&self.run).into_iter().flatten().flatten();
        let all = all.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        let ids = all.filter_map(|entry| entry.file_name().into_string().ok());
        for container_id in ids.filter(|id| !known.contains(id) && self.is_containers(id)) {
            if let Err(error) = self.cleanup(&container_id) {
                tracing::warn!(container_id, error = in_words(&error), "cannot clean up");
            }
        }
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        let own = self.run.join(container_id);
        let all = if container_id::is_one(container_id) { own.clone() } else { own.join(ROOT) };
        let doing = || format!("cannot remove {}", all.display());
        remove(&all).map_err(|source| IsolateError::Io { doing: doing(), source })?;
        // It is gone already, or holds what is not ours.
        let _ = fs::remove_dir(own);
        Ok(())
    }
}
