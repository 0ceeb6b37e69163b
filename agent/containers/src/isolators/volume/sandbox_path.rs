//! Isolator `volume/sandbox_path`: exposes a directory of the parent's sandbox (PARENT) or of the container's own
//! (SELF).

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::chown;
use std::path::{Component, Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use agent_model::launch::IsolateError;
use agent_model::volume::Volume;
use agent_shim::container::filesystem::FileSystem;
use agent_shim::container::spec::Spec;
use agent_sys::file::{open, proc_fd_path};
use agent_sys::impersonate::Credentials;
use nix::fcntl::AtFlags;
use nix::sys::stat::{fstat, fstatat};
use protocol::v1;
use protocol::v1::volume::Mode;
use rustix::fs::{XattrFlags, removexattr, setxattr};

use super::reject_fetches_into;
use crate::container::{Container, settings};
use crate::isolators::Isolator;
use crate::isolators::filesystem::linux::{MountTarget, host_path_of};
use crate::storage::confined_path::{is_below, open_below};
use crate::storage::volume_paths::VolumePath;

/// A directory attribute that only root can change (xattr(7)). See [`make_shared`].
const MADE_FOR_ROOT: &str = "trusted.mesolith.made_for_root";
/// Maximum depth of a volume's path. Other launches wait while its directories are created.
const DEPTH_MAX: usize = 64;

/// Exposes sandbox directories as volumes.
#[derive(Debug)]
pub(crate) struct SandboxPaths {
    work_dir: PathBuf,
}

impl SandboxPaths {
    pub(crate) fn new(work_dir: &Path) -> Self {
        Self { work_dir: work_dir.to_owned() }
    }

    /// Resolves the source of a `SANDBOX_PATH` volume. Returns `None` for other volumes.
    fn source(
        &self,
        container: &Container,
        volume: &settings::Volume,
    ) -> Result<Option<Source>, IsolateError> {
        let (requested, (sandbox, resources)) = match (&volume.source, container.parent_sandbox()) {
            (settings::Source::Sandbox(path), _) => {
                (path, (&*container.sandbox, &container.share.resources[..]))
            }
            (settings::Source::ParentSandbox(path), Some(parent)) => (path, parent),
            (settings::Source::ParentSandbox(_), None) => {
                return Err(reject(volume, "has type PARENT, but the container has no parent"));
            }
            _ => return Ok(None),
        };
        let parts = Path::new(requested).components();
        let path: PathBuf = parts.filter(|part| *part != Component::CurDir).collect();
        if path.iter().count() > DEPTH_MAX {
            return Err(reject(
                volume,
                &format!("has more than {DEPTH_MAX} directories in its path"),
            ));
        }
        if !path.as_os_str().is_empty() {
            host_path_of(sandbox, &path.to_string_lossy())?;
        } else if container.parent.is_some()
            && sandbox != container.sandbox
            && volume.mode == Mode::Rw
        {
            // A root task could replace the agent's entries with symlinks.
            return Err(reject(volume, "is the executor's whole sandbox and must be read-only"));
        }
        let own = || Source { root: sandbox.to_owned(), path: path.clone(), is_read_only: false };
        Ok(Some(self.in_volume(resources, &path).unwrap_or_else(own)))
    }

    /// Resolves a sandbox path that leads into one of the persistent volumes in `resources`.
    fn in_volume(&self, resources: &[v1::Resource], path: &Path) -> Option<Source> {
        resources.iter().find_map(|resource| {
            let info = resource.disk.as_ref()?.volume.as_ref()?;
            let path = path.strip_prefix(&info.container_path).ok()?.to_owned();
            let root = Volume::of(resource)?.directory(&self.work_dir);
            Some(Source { root, path, is_read_only: info.mode() == Mode::Ro })
        })
    }
}

/// A path below a sandbox or a persistent volume.
#[derive(Debug, PartialEq)]
struct Source {
    root: PathBuf,
    path: PathBuf,
    is_read_only: bool,
}

impl Source {
    /// Returns whether the source may be a fetched file instead of a directory. That requires an absolute mount point,
    /// because one in the sandbox is created before the fetch.
    fn may_be_fetched(&self, container: &Container, volume: &settings::Volume) -> bool {
        let is_mounted = Path::new(&volume.container_path).is_absolute();
        is_mounted && self.root == container.sandbox && !container.command.uris.is_empty()
    }

    /// Creates the source directory with the user's permissions.
    fn make(
        &self,
        container: &Container,
        volume: &settings::Volume,
        spec: &Spec,
    ) -> Result<(), IsolateError> {
        let is_executor_sandbox =
            container.parent.as_ref().is_some_and(|parent| parent.sandbox == self.root);
        let (user, is_written) = (spec.user.as_ref(), volume.mode == Mode::Rw);
        let created = open(&self.root).map_err(io::Error::other).and_then(|root| {
            if is_executor_sandbox {
                make_shared(root, &self.path, user, is_written)
            } else {
                open_below(root, &self.path, user, false).map(drop)
            }
        });
        created.map_err(|source| match source.kind() {
            io::ErrorKind::NotADirectory => {
                reject(volume, "has a file, a symlink or another volume in its path")
            }
            _ => IsolateError::Io {
                doing: format!("cannot create volume '{}'", volume.container_path),
                source,
            },
        })
    }
}

/// Creates a directory in a default executor's sandbox. One created for a root task is given to the next task that
/// writes to it: root keeps access, and the launch order is arbitrary.
fn make_shared(
    mut directory: OwnedFd,
    path: &Path,
    user: Option<&Credentials>,
    is_written: bool,
) -> io::Result<()> {
    static LOCK: Mutex<()> = Mutex::new(());
    let _guard = LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    // Root must be able to traverse directories that were given to other users.
    let user = user.filter(|user| user.user != 0);
    for (depth, name) in path.iter().enumerate() {
        let is_new = fstatat(&directory, name, AtFlags::AT_SYMLINK_NOFOLLOW).is_err();
        directory = open_below(directory, Path::new(name), user, depth == 0)?;
        let (fd_path, found) = (proc_fd_path(&directory), fstat(&directory)?);
        // Root may have changed its mode or owner.
        let is_unchanged = found.st_uid == 0 && found.st_mode & 0o7777 == 0o755;
        match user {
            // Some filesystems have no extended attributes.
            None if is_new => _ = setxattr(&fd_path, MADE_FOR_ROOT, &[], XattrFlags::empty()),
            Some(user)
                if is_written && is_unchanged && removexattr(&fd_path, MADE_FOR_ROOT).is_ok() =>
            {
                chown(&fd_path, Some(user.user), Some(user.group))?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Rejects other volumes below this one, which its mount would hide.
fn check_no_nested_volumes(
    container: &Container,
    volume: &settings::Volume,
) -> Result<(), IsolateError> {
    let own = Path::new(&volume.container_path);
    let is_in_it = |other: &settings::Volume| is_below(Path::new(&other.container_path), own);
    if own.is_relative() && container.volumes().any(is_in_it) {
        return Err(reject(volume, "is read-only, but another volume would be mounted inside it"));
    }
    Ok(())
}

fn reject(volume: &settings::Volume, why: &str) -> IsolateError {
    IsolateError::Refused(format!("volume '{}' {why}", volume.container_path))
}

impl Isolator for SandboxPaths {
    fn name(&self) -> &'static str {
        "volume/sandbox_path"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let mut all = Vec::new();
        for volume in container.volumes() {
            let Some(source) = self.source(container, volume)? else { continue };
            let mode = if source.is_read_only {
                reject_fetches_into(container, volume)?;
                Mode::Ro
            } else {
                volume.mode
            };
            all.push((volume, source.root.join(&source.path), source, mode));
        }
        for (volume, path, source, mode) in &all {
            if !source.may_be_fetched(container, volume) {
                source.make(container, volume, spec)?;
            }
            let target = MountTarget::new(&container.sandbox, &volume.container_path, *mode);
            let target = MountTarget { from: Some(&source.root), ..target };
            // A symlink's target would be read-only under all its paths.
            let written =
                all.iter().filter(|(.., mode)| *mode == Mode::Rw).map(|(_, path, ..)| &**path);
            let mounted = spec.file_system.iter().flat_map(FileSystem::written);
            let overlaps = |other: &Path| other.starts_with(path) || path.starts_with(other);
            let is_written = written.chain(mounted).any(overlaps);
            if *mode == Mode::Ro && is_written {
                check_no_nested_volumes(container, volume)?;
                target.mount(path, spec)?;
            } else {
                target.link(path, spec)?;
            }
        }
        Ok(())
    }

    fn post_fetch(&self, container: &Container, spec: &Spec) -> Result<(), IsolateError> {
        for volume in container.volumes() {
            if let Some(source) = self.source(container, volume)?
                && source.may_be_fetched(container, volume)
                && open(&source.root.join(&source.path)).is_err()
            {
                source.make(container, volume, spec)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use agent_model::launch::ParentExecutor;
    use protocol::v1::volume::source::{self, SandboxPath, sandbox_path};

    use super::*;

    /// Prepares one PARENT or SELF volume for a container with or without a parent.
    fn link(
        work: &Path,
        (r#type, path): (sandbox_path::Type, &str),
        (mode, has_parent): (v1::volume::Mode, bool),
    ) -> Result<(), IsolateError> {
        let sandbox = work.join("containers/c");
        fs::create_dir_all(&sandbox).expect("a sandbox");
        let parent = has_parent.then(|| ParentExecutor {
            sandbox: work.to_owned(),
            task_id: Some("t".to_owned()),
            ..ParentExecutor::default()
        });
        let container = Container { id: "p.c".to_owned(), sandbox, parent, ..Container::default() };
        let sandbox_path = SandboxPath { r#type: Some(r#type.into()), path: path.to_owned() };
        let source = v1::volume::Source {
            r#type: Some(source::Type::SandboxPath.into()),
            sandbox_path: Some(sandbox_path),
            ..Default::default()
        };
        let volume = v1::Volume {
            mode: mode.into(),
            container_path: "seen/here".to_owned(),
            source: Some(source),
            ..Default::default()
        };
        let info = v1::ContainerInfo { volumes: vec![volume], ..Default::default() };
        SandboxPaths::new(work).prepare(&container.with_info(info), &mut Spec::default())
    }

    const PARENT: sandbox_path::Type = sandbox_path::Type::Parent;
    const RW: v1::volume::Mode = v1::volume::Mode::Rw;

    #[test]
    fn volumes_are_directories_of_sandboxes() {
        let work = tempfile::tempdir().expect("a temporary directory");
        for _ in 0..2 {
            link(work.path(), (PARENT, "shared/data"), (RW, true)).expect("linked");
        }
        let seen = work.path().join("containers/c/seen/here");
        fs::write(seen.join("file"), "x").expect("written");
        assert!(work.path().join("shared/data/file").exists());
        let work = tempfile::tempdir().expect("a temporary directory");
        link(work.path(), (sandbox_path::Type::Self_, "own"), (RW, false)).expect("linked");
        assert!(work.path().join("containers/c/own").is_dir());
    }

    #[test]
    fn invalid_sandbox_paths_are_rejected() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let deep = "a/".repeat(DEPTH_MAX + 1);
        let assert_rejected = |requested, how| {
            let error = link(work.path(), requested, how).expect_err("rejected");
            assert!(matches!(error, IsolateError::Refused(_)), "{error}");
        };
        assert_rejected((PARENT, "shared"), (RW, false));
        assert_rejected((PARENT, "shared"), (v1::volume::Mode::Ro, true));
        assert_rejected((PARENT, "../shared"), (RW, true));
        assert_rejected((PARENT, "/etc"), (RW, true));
        assert_rejected((PARENT, &deep), (RW, true));
        assert_rejected((PARENT, "."), (RW, true));
    }

    #[test]
    fn paths_may_lead_into_the_executors_persistent_volumes() {
        let volume = serde_json::json!({
            "name": "disk", "type": "SCALAR", "scalar": { "value": 1 },
            "reservations": [{ "type": "DYNAMIC", "role": "r" }],
            "disk": {
                "persistence": { "id": "v" },
                "volume": { "container_path": "kept", "mode": "RW" },
            },
        });
        let volume = protocol::json::from_slice(volume.to_string().as_bytes()).expect("a volume");
        let resources = [volume];
        let paths = SandboxPaths::new(Path::new("/w"));
        let check = |path: &str, expected: Option<(&str, &str)>| {
            let found = paths.in_volume(&resources, Path::new(path)).map(|it| (it.root, it.path));
            assert_eq!(found, expected.map(|(root, rest)| (root.into(), rest.into())));
        };
        check("kept", Some(("/w/volumes/roles/r/v", "")));
        check("kept/a/b", Some(("/w/volumes/roles/r/v", "a/b")));
        check("keptness", None);
    }

    /// The agent changes the owner of these entries for the containers that it creates them for.
    #[test]
    fn paths_reserved_for_the_agent_are_rejected() {
        let work = tempfile::tempdir().expect("a temporary directory");
        for path in ["containers", "containers/next", "tasks/next", "stdout"] {
            let error = link(work.path(), (PARENT, path), (RW, true)).expect_err("the agent's");
            assert!(matches!(error, IsolateError::Io { .. }), "{path}: {error}");
        }
    }

    #[test]
    fn links_of_other_tasks_are_not_followed() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let outside = tempfile::tempdir().expect("a temporary directory");
        symlink(outside.path(), work.path().join("shared")).expect("a link");
        link(work.path(), (PARENT, "shared/data"), (RW, true)).expect_err("not followed");
        assert_eq!(fs::read_dir(outside.path()).expect("a directory").count(), 0);
    }
}
