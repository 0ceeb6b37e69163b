//! Isolator `filesystem/linux`: gives each container a mount namespace and hides the agent's directories. Without it,
//! volumes are symlinks.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use agent_config::Config;
use agent_config::isolation::IsolatorKind;
use agent_model::environment;
use agent_model::launch::IsolateError;
use agent_shim::container::filesystem::{FileSystem, SHARED_MEMORY, Tmpfs};
use agent_shim::container::image_root::{self, Backend, ImageRoot};
use agent_shim::container::spec::Spec;
use agent_sys::impersonate::{Credentials, as_user};
use agent_sys::kernel;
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
    cgroups: CgroupMounts,
    /// Whether `--isolation` names this isolator. Otherwise it handles only containers that need it.
    is_selected: bool,
}

impl LinuxFilesystem {
    /// Errors say in words what is missing.
    pub(crate) fn new(config: &Config, hidden: &AgentDirectories) -> Result<Self, String> {
        namespaces::check("mnt")?;
        namespaces::check_root()?;
        let no_mount = io::pipe().map_err(|error| error.to_string())?.0;
        if let Err(error) = kernel::make_mount_read_only(no_mount, false)
            && error.raw_os_error() == Some(libc::ENOSYS)
        {
            return Err("the kernel is older than Linux 5.12".to_owned());
        }
        let hidden = HiddenDirectories::new(hidden.clone()).map(Arc::new);
        let hidden = hidden.map_err(|error| format!("cannot read the mount table: {error}"))?;
        let layers = images::layers(&config.work_dir);
        image_root::prepare(&layers)
            .map_err(|error| format!("cannot create {}: {error}", layers.display()))?;
        let cgroups = CgroupMounts::new(&config.isolation.cgroups_hierarchy);
        let is_selected = config.isolation.is_named(IsolatorKind::FileSystem);
        let backend = config.images.backend();
        image_changes::make_place(&config.work_dir)?;
        Ok(Self {
            hidden,
            layers,
            backend,
            work_dir: config.work_dir.clone(),
            cgroups,
            is_selected,
        })
    }

    /// Returns whether the container gets a mount namespace.
    fn applies_to(&self, container: &Container) -> bool {
        self.is_selected
            || container.has_images()
            || container.networks().is_some()
            || !container.docker_volumes.is_empty()
            || container.host.as_ref().is_some_and(|parent| parent.spec.file_system.is_some())
    }
}

impl Isolator for LinuxFilesystem {
    fn name(&self) -> &'static str {
        "filesystem/linux"
    }

    fn reach(&self, container: &Container) -> Option<BoxFuture<'static, ()>> {
        self.applies_to(container).then(|| Arc::clone(&self.hidden).reach().boxed())
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        if !self.applies_to(container) {
            return Ok(());
        }
        let mut file_system = match &container.image {
            None => FileSystem::without(self.hidden.directories()),
            Some(image) => {
                let changes = image_changes::changes(&self.work_dir, &container.id);
                let (store, layers) = (self.layers.clone(), image.layers.clone());
                let root = ImageRoot { store, layers, changes, backend: self.backend };
                FileSystem::of(root, self.hidden.directories())
            }
        };
        if file_system.is_image() {
            file_system.show_memory(Path::new(SHARED_MEMORY), Tmpfs::default());
        }
        let inside = container.sandbox_inside();
        file_system.show(&container.sandbox, inside, false);
        if file_system.is_image() {
            // Who chooses the image would be root by a setuid program in there.
            spec.no_new_privileges |= !spec.has_root_authority();
            for file in ["/etc/hosts", "/etc/resolv.conf"] {
                if let Ok(source) = fs::canonicalize(file) {
                    file_system.show(&source, Path::new(file), true);
                }
            }
        }
        // Who is told of the agent's socket finds its directory: the next agent makes another socket there.
        let told = container.environment.iter().find(|(name, _)| name == environment::SOCKET);
        if let Some(directory) = told.and_then(|(_, socket)| Path::new(socket).parent()) {
            file_system.show(directory, directory, true);
        }
        self.cgroups.add(spec, &mut file_system);
        spec.file_system = Some(file_system);
        Ok(())
    }
}

/// What a volume is called in its container, and what may be done to it there.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MountTarget<'a> {
    pub(crate) sandbox: &'a Path,
    /// Relative to the sandbox, or absolute.
    pub(crate) inside: &'a str,
    pub(crate) mode: Mode,
    /// The directory from which the container's user has to reach what is shown, unless the agent has chosen that.
    pub(crate) from: Option<&'a Path>,
    /// Whether the sandbox is that of a default executor, in which the agent has its own.
    pub(crate) is_agents: bool,
}

impl<'a> MountTarget<'a> {
    /// For what the agent has chosen, in a container's own sandbox.
    pub(crate) fn new(sandbox: &'a Path, inside: &'a str, mode: Mode) -> Self {
        Self { sandbox, inside, mode, from: None, is_agents: false }
    }

    /// Has a directory of the agent's appear there: as a link where that will do, so that the sandbox looks the
    /// same to those who read it from outside.
    pub(crate) fn link(&self, directory: &Path, spec: &mut Spec) -> Result<(), IsolateError> {
        let is_read_only = self.mode == Mode::Ro;
        if Path::new(self.inside).is_absolute() {
            return self.mount(directory, spec);
        }
        place(self.sandbox, self.inside)?;
        match &mut spec.file_system {
            // The link leads to where nothing else is.
            Some(file_system) => {
                file_system.show_reached(self.from, directory, directory, is_read_only);
            }
            None if is_read_only => return Err(self.refused("can be mounted read-only")),
            None => {}
        }
        self.make(spec.user.as_ref(), |above, name| match symlinkat(directory, above, name) {
            // An agent before this one has made it.
            Err(Errno::EEXIST) if readlinkat(above, name).is_ok_and(|it| it == directory) => Ok(()),
            linked => linked,
        })
    }

    /// Has a file or directory of the machine appear there.
    pub(crate) fn mount(&self, source: &Path, spec: &mut Spec) -> Result<(), IsolateError> {
        let (file_system, target) = self.target(source, spec)?;
        file_system.show_reached(self.from, source, &target, self.mode == Mode::Ro);
        Ok(())
    }

    /// The same for an operator's program, which need not ask what the container's user may reach.
    pub(crate) fn mount_covered(&self, source: &Path, spec: &mut Spec) -> Result<(), IsolateError> {
        let (file_system, target) = self.target(source, spec)?;
        file_system.show_covered(source, &target, self.mode == Mode::Ro);
        Ok(())
    }

    /// The same, with what the machine or the container mounts in there for both.
    pub(crate) fn share(&self, source: &Path, spec: &mut Spec) -> Result<(), IsolateError> {
        let (file_system, target) = self.target(source, spec)?;
        file_system.share(self.from, source, &target, self.mode == Mode::Ro);
        Ok(())
    }

    /// Has the files of an image appear there.
    pub(crate) fn mount_image(
        &self,
        image: ImageRoot,
        spec: &mut Spec,
    ) -> Result<(), IsolateError> {
        spec.no_new_privileges |= !spec.has_root_authority();
        let (file_system, target) = self.target(self.sandbox, spec)?;
        file_system.show_image(image, &target, self.mode == Mode::Ro);
        Ok(())
    }

    /// Where in the container something like `source` can be mounted.
    fn target<'s>(
        &self,
        source: &Path,
        spec: &'s mut Spec,
    ) -> Result<(&'s mut FileSystem, PathBuf), IsolateError> {
        let (is_root, user) = (spec.has_root_authority(), spec.user.clone());
        let sandbox = spec.sandbox().to_owned();
        let Some(file_system) = &mut spec.file_system else {
            return Err(self.refused("can be mounted"));
        };
        let is_absolute = Path::new(self.inside).is_absolute();
        if is_absolute || file_system.is_image() {
            // Who chooses what lies at `/etc` would be root by the next setuid program. In an image links may lead
            // there, too.
            spec.no_new_privileges |= !is_root;
        }
        let target = if is_absolute {
            let there = if file_system.is_image() {
                Ok(PathBuf::from(self.inside))
            } else {
                // he learns nothing of what is closed to him
                as_user(user.as_ref(), || fs::canonicalize(self.inside))
            };
            there.map_err(|_| {
                IsolateError::Refused(format!(
                    "mount point '{}' does not exist on the host filesystem, which the container uses",
                    self.inside
                ))
            })?
        } else {
            let target = place(self.sandbox, self.inside)?;
            self.make(user.as_ref(), |above, name| make_like(source, above, name))?;
            if file_system.is_image() { sandbox.join(self.inside) } else { target }
        };
        if target.parent().is_none() {
            return Err(IsolateError::Refused("cannot mount a volume at '/'".to_owned()));
        }
        Ok((file_system, target))
    }

    /// Makes something there. It is for the container's user to say what is above, and for the agent to say
    /// what is there.
    fn make(
        &self,
        user: Option<&Credentials>,
        make: impl FnOnce(&OwnedFd, &OsStr) -> nix::Result<()>,
    ) -> Result<(), IsolateError> {
        let make = || {
            let place = ConfinedPath::find(self.sandbox, Path::new(self.inside))?;
            let above = if self.is_agents {
                place.open_above_in_agents(user)?
            } else {
                place.open_above(user)?
            };
            Ok(make(&above, place.name()?)?)
        };
        make().map_err(|error| self.failed(error))
    }

    fn refused(&self, how: &str) -> IsolateError {
        let inside = self.inside;
        IsolateError::Refused(format!(
            "volume '{inside}' {how} only with the isolator filesystem/linux"
        ))
    }

    fn failed(&self, source: io::Error) -> IsolateError {
        IsolateError::Io { doing: format!("cannot create volume '{}'", self.inside), source }
    }
}

/// Makes something on which `source` can be mounted, if nothing is there.
fn make_like(source: &Path, above: &OwnedFd, name: &OsStr) -> nix::Result<()> {
    let made = if source.is_dir() {
        mkdirat(above, name, stat::Mode::from_bits_truncate(0o755))
    } else {
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
        openat(above, name, flags, stat::Mode::from_bits_truncate(0o644)).map(drop)
    };
    if made == Err(Errno::EEXIST) { Ok(()) } else { made }
}

/// Where a path inside the container is on this machine; it must not lead out of the sandbox.
pub(crate) fn place(sandbox: &Path, inside: &str) -> Result<PathBuf, IsolateError> {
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

    /// Shows a directory in a container with a file system of its own or without. Whether it is a link in the
    /// sandbox, if it is taken.
    fn check(inside: &str, mode: Mode, is_own: bool, expected: Option<bool>) -> Spec {
        let work = tempfile::tempdir().expect("a temporary directory");
        let sandbox = work.path().join("sandbox");
        fs::create_dir(&sandbox).expect("made");
        // only root can, and only root takes others' rights
        let _ = std::os::unix::fs::chown(&sandbox, Some(1), Some(1));
        let user = Credentials { user: 1, group: 1, groups: Vec::new() };
        let file_system = is_own.then(FileSystem::default);
        let mut spec = Spec { user: Some(user), file_system, ..Spec::default() };
        let taken = MountTarget::new(&sandbox, inside, mode).link(work.path(), &mut spec);
        let is_link = taken.ok().map(|()| sandbox.join(inside).is_symlink());
        assert_eq!(is_link, expected, "{inside}");
        spec
    }

    #[test]
    fn links_do_what_they_can_and_mounts_the_rest() {
        check("a/b", Mode::Rw, false, Some(true));
        check("a/b", Mode::Ro, false, None);
        check("/mnt", Mode::Rw, false, None);
        check("a/b", Mode::Ro, true, Some(true));
        check("/mnt", Mode::Ro, true, Some(false));
        check("/no/such/directory", Mode::Rw, true, None);
    }

    #[test]
    fn who_covers_the_machines_files_gains_no_rights_by_it() {
        assert!(!check("a", Mode::Rw, true, Some(true)).no_new_privileges);
        assert!(check("/etc", Mode::Rw, true, Some(false)).no_new_privileges);
    }

    #[test]
    fn links_stay_in_the_sandbox() {
        for inside in ["", "/etc", "../x", "a/../../x", "."] {
            assert!(place(Path::new("/s"), inside).is_err(), "{inside}");
        }
        assert_eq!(place(Path::new("/s"), "data/v").expect("inside"), Path::new("/s/data/v"));
    }
}
