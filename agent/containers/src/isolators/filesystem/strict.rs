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

/// Where programs write without asking, and what a container's own are called among its changes.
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
        // One may be missing, or a link to the other.
        let own = |(path, name)| Some((fs::canonicalize(path).ok()?, changes.join(name)));
        file_system.seal(TEMPORARY.into_iter().filter_map(own).collect::<BTreeMap<_, _>>());
        Ok(())
    }

    /// Only now is it sure that the place is the container's, and that `disk/xfs` counts what is made there.
    fn fetched(&self, container: &Container, spec: &Spec) -> Result<(), IsolateError> {
        let changes = changes(&self.work_dir, &container.id);
        let mut all = TEMPORARY.iter().filter(|_| spec.is_sealed());
        all.try_for_each(|(path, name)| {
            let doing = format!("cannot create the container's {path}");
            make(&changes.join(name)).map_err(|source| IsolateError::Io { doing, source })
        })
    }
}

/// It is root's, as programs take for granted: its owner could replace what others have in there.
fn make(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    fs::set_permissions(directory, Permissions::from_mode(0o1777))
}
