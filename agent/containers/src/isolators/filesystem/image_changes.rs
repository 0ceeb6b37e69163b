//! Manages the writable image layers of containers. They are stored in the work directory, because the runtime
//! directory may be small.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use agent_config::Flags;
use agent_model::container_id;
use agent_model::error_text::error_chain;
use agent_model::launch::IsolateError;
use agent_model::layout::RUN;
use agent_shim::container::spec::Spec;
use agent_sys::remove::remove;

use crate::container::Container;
use crate::isolators::Isolator;

/// Subdirectory of a container's directory that holds its writable layer.
const ROOT: &str = "root";
/// Marks the directory of a container with a client-chosen id, which the name alone does not identify.
const MARK: &str = "mesolith-container";

/// Returns the directory of a container's writable layer.
pub(crate) fn changes(work_dir: &Path, container_id: &str) -> PathBuf {
    work_dir.join(RUN).join(container_id).join(ROOT)
}

/// Returns the directory of the writable layer of a container's root filesystem, which a replica keeps.
pub(crate) fn root_changes(work_dir: &Path, container: &Container) -> PathBuf {
    match container.message.replica.as_deref().filter(|_| container.image.is_some()) {
        Some(replica) => crate::replicas::layer(work_dir, replica),
        None => changes(work_dir, &container.id),
    }
}

/// Creates the parent directory of all writable layers.
pub(crate) fn create_parent_directory(work_dir: &Path) -> Result<(), String> {
    let run = work_dir.join(RUN);
    // Writable layers may contain setuid programs.
    fs::create_dir_all(&run)
        .and_then(|()| fs::set_permissions(&run, Permissions::from_mode(0o700)))
        .map_err(|error| format!("cannot create {}: {error}", run.display()))
}

/// Removes writable layers, including those that a previous agent with other isolators created.
#[derive(Debug)]
pub(crate) struct ImageChanges {
    run: PathBuf,
}

impl ImageChanges {
    /// Returns `None` if the layers are inside the runtime directories, and are removed with them.
    pub(crate) fn new(config: &Flags) -> Option<Self> {
        let run = config.work_dir.join(RUN);
        let run = run.canonicalize().unwrap_or(run);
        (run != config.runtime_dir()).then_some(Self { run })
    }

    /// Returns whether an entry belongs to a container. The directory may be a symlink or mount with unrelated content.
    fn belongs_to_container(&self, name: &str) -> bool {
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
                tracing::warn!(
                    container_id,
                    error = error_chain(&error),
                    "cannot remove writable image layer"
                );
            }
        }
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        if !(container.has_images() || spec.is_sealed()) || self.belongs_to_container(&container.id)
        {
            return Ok(());
        }
        let own = self.run.join(&container.id);
        // `disk/xfs` may have created an empty one. Any other content would be deleted with the container.
        let is_free = fs::read_dir(own.join(ROOT))
            .map_or_else(|error| error.kind() == ErrorKind::NotFound, |mut it| it.next().is_none());
        if !is_free {
            let why = format!(
                "{} already exists and does not belong to a container",
                own.join(ROOT).display()
            );
            return Err(IsolateError::Refused(why));
        }
        let marked = fs::create_dir_all(&own).and_then(|()| fs::write(own.join(MARK), ""));
        marked.map_err(|source| IsolateError::Io {
            doing: format!("cannot create {}", own.display()),
            source,
        })
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        if !self.belongs_to_container(container_id) {
            return Ok(());
        }
        let own = self.run.join(container_id);
        let all = if container_id::is_one(container_id) { own.clone() } else { own.join(ROOT) };
        let doing = || format!("cannot remove {}", all.display());
        remove(&all).map_err(|source| IsolateError::Io { doing: doing(), source })?;
        // It is already removed, or has unrelated content.
        let _ = fs::remove_file(own.join(MARK)).and_then(|()| fs::remove_dir(own));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::images::Image;

    /// Launches and removes a container whose directory contains `existing`. Checks whether it is accepted, and whether
    /// files remain.
    fn check(image: Option<Image>, existing: &str, expected: (bool, bool)) {
        let work = tempfile::tempdir().expect("a temporary directory");
        let isolator = ImageChanges { run: work.path().join(RUN) };
        fs::create_dir_all(isolator.run.join(existing)).expect("created");
        let container = Container { id: "named".to_owned(), image, ..Container::default() };
        // `prepare` is idempotent.
        let is_accepted =
            (0..2).all(|_| isolator.prepare(&container, &mut Spec::default()).is_ok());
        if is_accepted && container.has_images() {
            fs::create_dir_all(changes(work.path(), "named").join("upper")).expect("created");
        }
        isolator.recover(&BTreeSet::new());
        assert_eq!((is_accepted, changes(work.path(), "named").exists()), expected);
    }

    #[test]
    fn the_writable_layer_of_a_named_container_is_removed() {
        check(Some(Image::default()), "", (true, false));
        check(Some(Image::default()), "named/root", (true, false));
    }

    #[test]
    fn unrelated_files_under_a_container_id_are_preserved() {
        check(Some(Image::default()), "named/root/precious", (false, true));
        check(None, "named/root/precious", (true, true));
    }
}
