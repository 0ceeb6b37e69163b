//! Isolator `filesystem/linux`: gives each container a mount namespace and hides the agent's directories. Without it,
//! volumes are symlinks.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use agent_config::isolation::IsolatorKind;
use agent_config::{Flags, VisibleSandboxes};
use agent_model::environment;
use agent_model::launch::IsolateError;
use agent_shim::container::filesystem::{FileSystem, SHARED_MEMORY, Tmpfs};
use agent_shim::container::image_root::{self, Backend, ImageRoot};
use agent_shim::container::spec::Spec;
use agent_sys::impersonate::{Credentials, as_user};
use futures::FutureExt;
use futures::future::BoxFuture;
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat, readlinkat};
use nix::sys::stat::{self, mkdirat};
use nix::unistd::symlinkat;
use protocol::v1::volume::Mode;

use super::cgroup_mounts::CgroupMounts;
use super::hidden::HiddenDirectories;
use super::image_changes;
use super::sandboxes;
use crate::container::{Container, namespaces};
use crate::images;
use crate::isolators::Isolator;
use crate::storage::agent_directories::AgentDirectories;
use crate::storage::confined_path::ConfinedPath;

#[derive(Debug)]
pub(crate) struct LinuxFilesystem {
    hidden: Arc<HiddenDirectories>,
    layers: PathBuf,
    backend: Backend,
    work_dir: PathBuf,
    /// The directory with the socket of confined executors.
    confined_sockets: PathBuf,
    cgroups: CgroupMounts,
    /// Whether `--isolation` names this isolator. Otherwise it handles only containers that need it.
    is_selected: bool,
    visible_sandboxes: Option<VisibleSandboxes>,
}

impl LinuxFilesystem {
    /// Fails if the host cannot provide mount namespaces.
    pub(crate) fn new(config: &Flags, hidden: &AgentDirectories) -> Result<Self, String> {
        namespaces::check("mnt")?;
        namespaces::check_root()?;
        let hidden = HiddenDirectories::new(hidden.clone()).map(Arc::new);
        let hidden = hidden.map_err(|error| format!("cannot read the mount table: {error}"))?;
        let layers = images::layers(&config.work_dir);
        image_root::prepare(&layers)
            .map_err(|error| format!("cannot create {}: {error}", layers.display()))?;
        let cgroups = CgroupMounts::new(&config.isolation.cgroups_hierarchy);
        let is_selected = config.isolation.is_named(IsolatorKind::FileSystem);
        let backend = config.images.backend();
        image_changes::create_parent_directory(&config.work_dir)?;
        Ok(Self {
            hidden,
            layers,
            backend,
            work_dir: config.work_dir.clone(),
            confined_sockets: config.runtime_dir().join(agent_model::layout::CONFINED_SOCKETS),
            cgroups,
            is_selected,
            visible_sandboxes: config.visible_sandboxes,
        })
    }

    /// Returns whether the container gets a mount namespace.
    fn applies_to(&self, container: &Container) -> bool {
        self.is_selected
            || container.has_images()
            || !container.contents.is_empty()
            || container.networks().is_some()
            || !container.docker_volumes.is_empty()
            || container
                .running_parent
                .as_ref()
                .is_some_and(|parent| parent.spec.file_system.is_some())
    }
}

impl Isolator for LinuxFilesystem {
    fn name(&self) -> &'static str {
        "filesystem/linux"
    }

    fn wait_until_ready(&self, container: &Container) -> Option<BoxFuture<'static, ()>> {
        self.applies_to(container).then(|| Arc::clone(&self.hidden).reach().boxed())
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        if !self.applies_to(container) {
            return Ok(());
        }
        let mut file_system = match &container.image {
            None => FileSystem::without(self.hidden.directories()),
            Some(image) => {
                let changes = image_changes::root_changes(&self.work_dir, container);
                let (store, layers) = (self.layers.clone(), image.layers.clone());
                let root = ImageRoot { store, layers, changes, backend: self.backend };
                FileSystem::of(root, self.hidden.directories())
            }
        };
        if file_system.is_image() {
            file_system.add_tmpfs(Path::new(SHARED_MEMORY), Tmpfs::default());
        }
        let scope = self.visible_sandboxes.filter(|_| !file_system.is_image());
        match sandboxes::visible_ancestor(&self.work_dir, &container.sandbox, scope) {
            Some(ancestor) => file_system.bind(ancestor, ancestor, false),
            None => sandboxes::disable_local_shuffle(&mut spec.environment),
        }
        let inside = container.sandbox_inside();
        file_system.bind(&container.sandbox, inside, false);
        if file_system.is_image() {
            // Otherwise a setuid program in the image would make any user root.
            spec.no_new_privileges |= !spec.has_root_authority();
            for file in ["/etc/hosts", "/etc/resolv.conf"] {
                if let Ok(source) = fs::canonicalize(file) {
                    file_system.bind(&source, Path::new(file), true);
                }
            }
        }
        // Mounts the directory of the agent's socket, because a restarted agent creates a new socket there.
        let socket_variable =
            container.environment.iter().find(|(name, _)| name == environment::SOCKET);
        if let Some(directory) = socket_variable.and_then(|(_, socket)| Path::new(socket).parent())
        {
            let source = if container.message.is_confined {
                self.confined_sockets.as_path()
            } else {
                directory
            };
            file_system.bind(source, directory, true);
        }
        self.cgroups.add(spec, &mut file_system);
        spec.file_system = Some(file_system);
        Ok(())
    }
}

/// The path and mode of a volume in its container.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MountTarget<'a> {
    pub(crate) sandbox: &'a Path,
    /// Relative to the sandbox, or absolute.
    pub(crate) inside: &'a str,
    pub(crate) mode: Mode,
    /// The directory from which the container's user must be able to reach the source. `None` if the agent chose the
    /// source.
    pub(crate) from: Option<&'a Path>,
    /// Whether the sandbox is a default executor's, which the agent manages.
    pub(crate) is_executor_sandbox: bool,
}

impl<'a> MountTarget<'a> {
    /// Creates a target in the container's own sandbox, for a source that the agent chose.
    pub(crate) fn new(sandbox: &'a Path, inside: &'a str, mode: Mode) -> Self {
        Self { sandbox, inside, mode, from: None, is_executor_sandbox: false }
    }

    /// Exposes one of the agent's directories at the target. Uses a symlink where possible, so that the sandbox looks
    /// the same from outside.
    pub(crate) fn link(&self, directory: &Path, spec: &mut Spec) -> Result<(), IsolateError> {
        let is_read_only = self.mode == Mode::Ro;
        if Path::new(self.inside).is_absolute() {
            return self.mount(directory, spec);
        }
        host_path_of(self.sandbox, self.inside)?;
        match &mut spec.file_system {
            // The symlink's target is otherwise hidden.
            Some(file_system) => {
                file_system.bind_as_user(self.from, directory, directory, is_read_only);
            }
            None if is_read_only => return Err(self.rejected("can be mounted read-only")),
            None => {}
        }
        self.make(spec.user.as_ref(), |parent, name| match symlinkat(directory, parent, name) {
            // A previous agent process created it.
            Err(Errno::EEXIST) if readlinkat(parent, name).is_ok_and(|it| it == directory) => {
                Ok(())
            }
            linked => linked,
        })
    }

    /// Mounts a host file or directory at the target.
    pub(crate) fn mount(&self, source: &Path, spec: &mut Spec) -> Result<(), IsolateError> {
        let (file_system, target) = self.target(source, spec)?;
        file_system.bind_as_user(self.from, source, &target, self.mode == Mode::Ro);
        Ok(())
    }

    /// Mounts a source that the operator chose, without checking the permissions of the container's user.
    pub(crate) fn mount_covered(&self, source: &Path, spec: &mut Spec) -> Result<(), IsolateError> {
        let (file_system, target) = self.target(source, spec)?;
        file_system.bind_covered(source, &target, self.mode == Mode::Ro);
        Ok(())
    }

    /// Mounts a source with bidirectional propagation.
    pub(crate) fn share(&self, source: &Path, spec: &mut Spec) -> Result<(), IsolateError> {
        let (file_system, target) = self.target(source, spec)?;
        file_system.share(self.from, source, &target, self.mode == Mode::Ro);
        Ok(())
    }

    /// Mounts an image at the target.
    pub(crate) fn mount_image(
        &self,
        image: ImageRoot,
        spec: &mut Spec,
    ) -> Result<(), IsolateError> {
        spec.no_new_privileges |= !spec.has_root_authority();
        let (file_system, target) = self.target(self.sandbox, spec)?;
        file_system.add_image(image, &target, self.mode == Mode::Ro);
        Ok(())
    }

    /// Returns the mount point in the container for a source of the same type as `source`.
    fn target<'s>(
        &self,
        source: &Path,
        spec: &'s mut Spec,
    ) -> Result<(&'s mut FileSystem, PathBuf), IsolateError> {
        let (is_root, user) = (spec.has_root_authority(), spec.user.clone());
        let sandbox = spec.sandbox().to_owned();
        let Some(file_system) = &mut spec.file_system else {
            return Err(self.rejected("can be mounted"));
        };
        let is_absolute = Path::new(self.inside).is_absolute();
        if is_absolute || file_system.is_image() {
            // Mounting over `/etc` would give root through any setuid program. In an image, symlinks may lead there
            // too.
            spec.no_new_privileges |= !is_root;
        }
        let target = if is_absolute {
            let resolved = if file_system.is_image() {
                Ok(PathBuf::from(self.inside))
            } else {
                // Resolved as the user, so that the result reveals nothing about inaccessible paths.
                as_user(user.as_ref(), || fs::canonicalize(self.inside))
            };
            resolved.map_err(|_| {
                IsolateError::Refused(format!(
                    "mount point '{}' does not exist on the host filesystem, which the container uses",
                    self.inside
                ))
            })?
        } else {
            let target = host_path_of(self.sandbox, self.inside)?;
            self.make(user.as_ref(), |parent, name| create_mount_point(source, parent, name))?;
            if file_system.is_image() { sandbox.join(self.inside) } else { target }
        };
        if target.parent().is_none() {
            return Err(IsolateError::Refused("cannot mount a volume at '/'".to_owned()));
        }
        Ok((file_system, target))
    }

    /// Creates the target's entry. Its parents are resolved with the user's permissions; the entry is created with the
    /// agent's.
    fn make(
        &self,
        user: Option<&Credentials>,
        make: impl FnOnce(&OwnedFd, &OsStr) -> nix::Result<()>,
    ) -> Result<(), IsolateError> {
        let make = || {
            let confined = ConfinedPath::find(self.sandbox, Path::new(self.inside))?;
            let parent = if self.is_executor_sandbox {
                confined.open_parent_in_executor(user)?
            } else {
                confined.open_parent(user)?
            };
            Ok(make(&parent, confined.name()?)?)
        };
        make().map_err(|error| self.failed(error))
    }

    fn rejected(&self, how: &str) -> IsolateError {
        let inside = self.inside;
        IsolateError::Refused(format!(
            "volume '{inside}' {how} only with the isolator filesystem/linux"
        ))
    }

    fn failed(&self, source: io::Error) -> IsolateError {
        IsolateError::Io { doing: format!("cannot create volume '{}'", self.inside), source }
    }
}

/// Creates a mount point of the same type as `source`, unless the name exists.
fn create_mount_point(source: &Path, parent: &OwnedFd, name: &OsStr) -> nix::Result<()> {
    let created = if source.is_dir() {
        mkdirat(parent, name, stat::Mode::from_bits_truncate(0o755))
    } else {
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
        openat(parent, name, flags, stat::Mode::from_bits_truncate(0o644)).map(drop)
    };
    if created == Err(Errno::EEXIST) { Ok(()) } else { created }
}

/// Returns the host path of a sandbox-relative path, which must not escape the sandbox.
pub(crate) fn host_path_of(sandbox: &Path, inside: &str) -> Result<PathBuf, IsolateError> {
    let is_inside = !inside.is_empty()
        && Path::new(inside).components().all(|part| matches!(part, Component::Normal(_)));
    if !is_inside {
        return Err(IsolateError::Refused(format!(
            "volume path '{inside}' is not inside the sandbox"
        )));
    }
    Ok(sandbox.join(inside))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Exposes a directory to a container with or without a mount namespace. `expected` is whether the result is a
    /// symlink, or `None` for a rejection.
    fn check(inside: &str, mode: Mode, has_mount_namespace: bool, expected: Option<bool>) -> Spec {
        let work = tempfile::tempdir().expect("a temporary directory");
        let sandbox = work.path().join("sandbox");
        fs::create_dir(&sandbox).expect("created");
        // Only root can change the owner, and only root switches users.
        let _ = std::os::unix::fs::chown(&sandbox, Some(1), Some(1));
        let user = Credentials { user: 1, group: 1, groups: Vec::new() };
        let file_system = has_mount_namespace.then(FileSystem::default);
        let mut spec = Spec { user: Some(user), file_system, ..Spec::default() };
        let result = MountTarget::new(&sandbox, inside, mode).link(work.path(), &mut spec);
        let is_link = result.ok().map(|()| sandbox.join(inside).is_symlink());
        assert_eq!(is_link, expected, "{inside}");
        spec
    }

    #[test]
    fn volumes_are_symlinks_unless_a_mount_is_required() {
        check("a/b", Mode::Rw, false, Some(true));
        check("a/b", Mode::Ro, false, None);
        check("/mnt", Mode::Rw, false, None);
        check("a/b", Mode::Ro, true, Some(true));
        check("/mnt", Mode::Ro, true, Some(false));
        check("/no/such/directory", Mode::Rw, true, None);
    }

    #[test]
    fn mounting_over_host_paths_sets_no_new_privs() {
        assert!(!check("a", Mode::Rw, true, Some(true)).no_new_privileges);
        assert!(check("/etc", Mode::Rw, true, Some(false)).no_new_privileges);
    }

    #[test]
    fn links_stay_in_the_sandbox() {
        for inside in ["", "/etc", "../x", "a/../../x", "."] {
            assert!(host_path_of(Path::new("/s"), inside).is_err(), "{inside}");
        }
        assert_eq!(
            host_path_of(Path::new("/s"), "data/v").expect("inside"),
            Path::new("/s/data/v")
        );
    }
}
