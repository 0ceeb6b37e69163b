//! Where containers have what they change of their images: in the work directory, since it may be much, and a runtime directory
//! that is elsewhere may be small.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::{Container, IsolateError, Isolator, container_id, in_words};
use crate::config::Config;
use crate::remove::remove;
use crate::shim::spec::Spec;

/// The runtime directory in the work directory, unless a flag names another.
pub(crate) const RUN: &str = "run";
/// A container's changes, in its directory there.
const ROOT: &str = "root";
/// A file beside them, if a client has named the container: by its name nobody could tell that it is one.
const MARK: &str = "mesolith-container";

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

    /// The directory may be a link or a mount, and hold what is somebody else's.
    fn is_containers(&self, name: &str) -> bool {
        container_id::is_one(name) || self.run.join(name).join(MARK).exists()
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
        for container_id in ids.filter(|id| !known.contains(id)) {
            if let Err(error) = self.cleanup(&container_id) {
                tracing::warn!(container_id, error = in_words(&error), "cannot clean up");
            }
        }
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        if spec.file_system.is_none() || container_id::is_one(&container.id) {
            return Ok(());
        }
        let own = self.run.join(&container.id);
        let marked = fs::create_dir_all(&own).and_then(|()| fs::write(own.join(MARK), ""));
        marked.map_err(|source| IsolateError::Io {
            doing: format!("cannot make {}", own.display()),
            source,
        })
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        if !self.is_containers(container_id) {
            return Ok(());
        }
        let own = self.run.join(container_id);
        let all = if container_id::is_one(container_id) { own.clone() } else { own.join(ROOT) };
        let doing = || format!("cannot remove {}", all.display());
        remove(&all).map_err(|source| IsolateError::Io { doing: doing(), source })?;
        // It is gone already, or holds what is not ours.
        let _ = fs::remove_file(own.join(MARK)).and_then(|()| fs::remove_dir(own));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shim::file_system::FileSystem;

    #[test]
    fn of_those_with_names_only_who_was_launched_is_removed() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let isolator = ImageChanges { run: work.path().join(RUN) };
        let container = Container { id: "ours".to_owned(), ..Container::default() };
        let mut spec = Spec { file_system: Some(FileSystem::default()), ..Spec::default() };
        isolator.prepare(&container, &mut spec).expect("prepared");
        for name in ["ours", "theirs"] {
            fs::create_dir_all(changes(work.path(), name).join("upper")).expect("made");
        }
        isolator.recover(&BTreeSet::new());
        assert!(!isolator.run.join("ours").exists());
        assert!(changes(work.path(), "theirs").join("upper").exists());
    }
}
