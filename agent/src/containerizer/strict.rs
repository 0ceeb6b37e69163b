//! Isolator `filesystem/strict`: a container without an image writes to nothing of the machine but its volumes. Its `/tmp` and
//! `/var/tmp` are in its sandbox, where they count for its disk and no neighbour finds them.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use nix::sys::stat::{FchmodatFlags, Mode, fchmodat};

use super::inside::open_below;
use super::{Container, IsolateError, Isolator};
use crate::root::Root;
use crate::shim::spec::{Credentials, Spec};

/// Where programs write without asking.
const TEMPORARY: [&str; 2] = ["tmp", "var/tmp"];
/// What holds a container's own, in its sandbox.
const PRIVATE: &str = ".private";

/// See the module.
#[derive(Debug)]
pub(super) struct Strict;

impl Isolator for Strict {
    fn name(&self) -> &'static str {
        "filesystem/strict"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let Some(file_system) = spec.file_system.as_mut().filter(|it| !it.is_image()) else {
            return Ok(());
        };
        let mut private = BTreeMap::new();
        for name in TEMPORARY {
            // One may be missing, or a link to the other.
            let Ok(target) = Path::new("/").join(name).canonicalize() else { continue };
            let path = Path::new(PRIVATE).join(name);
            make(&container.sandbox, &path, spec.user.as_ref()).map_err(|source| {
                IsolateError::Io { doing: format!("cannot make the container's /{name}"), source }
            })?;
            private.entry(target).or_insert(container.sandbox.join(path));
        }
        file_system.seal(&container.sandbox, private);
        // They are its user's, and setuid programs trust that they are root's.
        spec.no_new_privileges |= !spec.is_root();
        Ok(())
    }
}

/// It is its user's, as all in a sandbox: he may want to `chmod -R` that.
fn make(sandbox: &Path, path: &Path, user: Option<&Credentials>) -> io::Result<()> {
    let directory = open_below(Root::open_straight(sandbox)?, path, user, false)?;
    let for_everybody = Mode::from_bits_truncate(0o1777);
    Ok(fchmodat(directory, ".", for_everybody, FchmodatFlags::FollowSymlink)?)
}
