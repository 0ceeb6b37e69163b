//! Isolator `filesystem/strict`: makes the host filesystem read-only for containers without an image. Their private
//! `/tmp` and `/var/tmp` count towards their disk usage and are deleted with them.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;

use super::image_changes::changes;
use crate::container::Container;
use crate::isolators::Isolator;

/// The temporary directories, and their names in the container's writable layer.
const TEMPORARY: [(&str, &str); 2] = [("/tmp", "tmp"), ("/var/tmp", "var-tmp")];

#[derive(Debug)]
pub(crate) struct Strict {
    pub(crate) work_dir: PathBuf,
}

impl Isolator for Strict {
    fn name(&self) -> &'static str {
        "filesystem/strict"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let Some(file_system) = spec.file_system.as_mut().filter(|it| !it.is_image()) else {
            return Ok(());
        };
        let changes = changes(&self.work_dir, &container.id);
        // One may be missing, or a symlink to the other.
        let own = |(path, name)| Some((fs::canonicalize(path).ok()?, changes.join(name)));
        file_system.seal(TEMPORARY.into_iter().filter_map(own).collect::<BTreeMap<_, _>>());
        Ok(())
    }

    /// Only at this point is the directory known to be the container's, and accounted by `disk/xfs`.
    fn post_fetch(&self, container: &Container, spec: &Spec) -> Result<(), IsolateError> {
        let changes = changes(&self.work_dir, &container.id);
        let mut all = TEMPORARY.iter().filter(|_| spec.is_sealed());
        all.try_for_each(|(path, name)| {
            let doing = format!("cannot create the container's {path}");
            create_sticky_directory(&changes.join(name))
                .map_err(|source| IsolateError::Io { doing, source })
        })
    }
}

/// Creates a sticky directory owned by root, as programs expect: another owner could replace other users' files.
fn create_sticky_directory(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    fs::set_permissions(directory, Permissions::from_mode(0o1777))
}
