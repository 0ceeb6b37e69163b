//! The directory in memory that holds a container's secrets and configuration files.
//!
//! It is `memory` in the runtime directory: a tmpfs or, for an agent that cannot mount one, a link to a private
//! directory in `/dev/shm`. Either outlives the agent, so a restarted one still runs checks with the same variables.

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, symlink};
use std::path::{Path, PathBuf};

use agent_model::layout;
use agent_sys::remove;
use nix::mount::{MsFlags, mount};

const NAME: &str = "memory";
/// The start of the path of a directory in shared memory.
const SHARED_PREFIX: &str = "/dev/shm/mesolith-secrets-";

/// Returns the path through which a runtime directory's memory is reached.
pub fn path(runtime: &Path) -> PathBuf {
    runtime.join(NAME)
}

/// Creates the directory unless it exists, and returns its path without symlinks.
pub fn create(runtime: &Path) -> io::Result<PathBuf> {
    let (path, mut private) = (path(runtime), fs::DirBuilder::new());
    if let Ok(shared) = fs::read_link(&path) {
        return Ok(shared);
    }
    private.mode(0o700).recursive(true).create(&path)?;
    let is_mounted = path.metadata()?.dev() != runtime.metadata()?.dev();
    // Its own mount, even in a tmpfs: `/run` is usually `noexec`, and a configuration file can be a script.
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    // Linux has `noswap` since 6.4, and only outside user namespaces.
    let mounts =
        |options: &str| mount(Some("tmpfs"), &path, Some("tmpfs"), flags, Some(options)).is_ok();
    if is_mounted || mounts("mode=700,noswap") || mounts("mode=700") {
        return Ok(path);
    }
    fs::remove_dir(&path)?;
    let shared = nix::unistd::mkdtemp(format!("{SHARED_PREFIX}{}", "X".repeat(6)).as_str())?;
    symlink(&shared, &path).inspect_err(|_| drop(fs::remove_dir(&shared)))?;
    Ok(shared)
}

/// Deletes the directory, if there is one.
pub fn remove(runtime: &Path) -> io::Result<()> {
    let path = path(runtime);
    let removed = match fs::read_link(&path) {
        Ok(shared) if shared.to_string_lossy().starts_with(SHARED_PREFIX) => {
            remove::remove(&shared).and_then(|()| fs::remove_file(&path))
        }
        Ok(_) => Ok(()),
        // Cleared first, because a copy of the mount in another container's namespace would keep the content.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            remove::clear(&path).and_then(|()| remove::remove(&path))
        }
        Err(error) => Err(error),
    };
    removed
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Deletes the directories of all containers of an agent, after they were killed with their shims.
pub fn remove_all(work_dir: &Path) -> io::Result<()> {
    let containers = fs::read_dir(work_dir.join(layout::RUN)).into_iter().flatten().flatten();
    containers.map(|it| it.path()).filter(|it| it.is_dir()).try_for_each(|it| remove(&it))
}
