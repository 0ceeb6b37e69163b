//! Divides the mounts of an image container between a [template](crate::container::template) and each of its indexes.

use std::os::fd::OwnedFd;
use std::path::{Component, Path, PathBuf};

use agent_sys::file::open;
use agent_sys::kernel::MountChange;
use agent_sys::mount_attributes::change_detached;
use agent_sys::root::Root;
use nix::mount::{MntFlags, umount2};

use super::{FileSystem, Mount, Source};
use crate::container::docker::{QUEUES, mount_queues};
use crate::container::failure::context;
use crate::container::image_root::Backend;
use crate::container::spec::{Inode, Spec, inode};

/// Which mounts each index has to itself.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Division {
    /// Their positions among the mounts of the spec.
    own: Vec<usize>,
    /// Their mount points in mount order, after those of `/proc` and the message queues.
    targets: Vec<PathBuf>,
    /// The overlay's upper directory.
    pub(crate) layer: PathBuf,
}

impl Mount {
    /// Returns the host path that it binds, if it is an ordinary bind mount.
    fn host_path(&self) -> Option<&Path> {
        match &self.source {
            Source::Path(path) | Source::Alone(path) | Source::Covered(path) => Some(path),
            _ => None,
        }
    }

    /// Returns whether the agent has chosen its source, which can then be cloned from the host's mount namespace.
    fn is_chosen_by_agent(&self) -> bool {
        self.reached_from.is_none() && matches!(self.source, Source::Path(_))
    }
}

impl FileSystem {
    /// Returns `None` if a copy of a template would differ from a new container. `proc_mounts` are those of the host.
    pub(crate) fn divide(&self, spec: &Spec, proc_mounts: &[PathBuf]) -> Option<Division> {
        let layer = self.image.as_ref().filter(|it| it.backend == Backend::Overlay)?.own_files();
        let (mut own, mut targets) = (Vec::new(), vec![PathBuf::from("/proc")]);
        targets.extend(spec.docker.is_some().then(|| PathBuf::from(QUEUES)));
        for (position, mount) in self.mounts.iter().enumerate() {
            let (target, source) = (&mount.target, mount.host_path());
            let is_tmpfs = matches!(mount.source, Source::Memory(_));
            let is_own = is_tmpfs
                || source.is_some_and(|path| self.is_of_one_task(path, spec))
                || targets.iter().any(|outer| target.starts_with(outer));
            let is_supported = if is_own {
                is_tmpfs || mount.is_chosen_by_agent()
            } else {
                let overlaps = |path: &Path| {
                    proc_mounts.iter().any(|it| it.starts_with(path) || path.starts_with(it))
                };
                source.is_some_and(|path| !overlaps(path))
                    && !targets.iter().any(|inner| inner.starts_with(target))
            };
            if !is_supported || target.components().any(|part| part == Component::ParentDir) {
                return None;
            }
            if is_own {
                own.push(position);
                targets.push(target.clone());
            }
        }
        Some(Division { own, targets, layer })
    }

    /// Identifies the host files that a template mounts, as far as others could replace them or deny access to them.
    pub(crate) fn shared_sources(&self, division: &Division, spec: &Spec) -> Vec<Option<Inode>> {
        let mut found = Vec::new();
        for (position, mount) in self.mounts.iter().enumerate() {
            let Some(path) = mount.host_path() else { continue };
            let is_fixed = mount.reached_from.is_none()
                && (path.starts_with("/sys") || self.own_files.iter().any(|own| own == path));
            if !is_fixed && !division.own.contains(&position) {
                found.push(mount.open_as_user(path, spec.mounting_user()).ok().and_then(inode));
            }
        }
        found
    }

    /// Turns this process's container into a template.
    pub(crate) fn detach_own(&self, division: &Division) -> Result<(), String> {
        // The division has compared paths, which a symlink of the image could redirect.
        self.targets().try_for_each(|target| open(target).map(drop))?;
        division.targets.iter().rev().try_for_each(|target| {
            umount2(target, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW)
                .map_err(context(&format!("cannot unmount {}", target.display())))
        })
    }

    fn own_mounts<'a>(&'a self, division: &'a Division) -> impl Iterator<Item = &'a Mount> {
        division.own.iter().filter_map(|position| self.mounts.get(*position))
    }

    /// Clones the sources of an index's own mounts, in the host's mount namespace.
    pub(crate) fn open_own(
        &self,
        division: &Division,
        spec: &Spec,
    ) -> Result<Vec<Option<OwnedFd>>, String> {
        let mut sources = Vec::new();
        for mount in self.own_mounts(division) {
            let source = mount.open(spec.mounting_user(), &mut None)?;
            // A clone is a peer of the host's mount, to which the mounts below it would propagate.
            let source = source.map(|tree| change_detached(tree, MountChange::Slave)).transpose();
            sources.push(source.map_err(context("cannot disable mount propagation"))?);
        }
        Ok(sources)
    }

    /// Adds an index's own mounts, other than `/proc`, to its copy of the template.
    pub(crate) fn attach_own(
        &self,
        division: &Division,
        (root, sources): (&Root, Vec<Option<OwnedFd>>),
        spec: &Spec,
    ) -> Result<(), String> {
        if spec.docker.is_some() {
            mount_queues(root)?;
        }
        Self::attach_in_image(root, self.own_mounts(division).zip(sources), spec).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Tmpfs;
    use super::*;
    use crate::container::image_root::ImageRoot;

    /// Checks the positions of the own mounts: those of the sandbox and `/dev/shm`, and of what `add` has added.
    fn check(add: fn(&mut FileSystem), expected: Option<&[usize]>) {
        let (store, changes) = (PathBuf::from("/w/layers"), PathBuf::from("/w/changes"));
        let image = ImageRoot { store, layers: Vec::new(), changes, backend: Backend::Overlay };
        let spec = Spec { directory: PathBuf::from("/w/sandbox"), ..Spec::default() };
        let mut file_system = FileSystem::of(image, Vec::new());
        file_system.bind(&spec.directory, Path::new("/mnt/sandbox"), false);
        file_system.add_tmpfs(Path::new("/dev/shm"), Tmpfs::default());
        add(&mut file_system);
        let division = file_system.divide(&spec, &[PathBuf::from("/proc")]);
        assert_eq!(division.as_ref().map(|it| it.own.as_slice()), expected);
    }

    fn volume(file_system: &mut FileSystem, source: &str, target: &str) {
        file_system.bind_as_user(Some(Path::new("/")), Path::new(source), Path::new(target), false);
    }

    #[test]
    fn an_index_has_its_sandbox_and_memory_to_itself() {
        check(|it| volume(it, "/srv", "/data"), Some(&[0, 1]));
        check(|it| it.add_tmpfs(Path::new("/tmp"), Tmpfs::default()), Some(&[0, 1, 2]));
        check(|it| it.bind(Path::new("/w/f"), Path::new("/mnt/sandbox/f"), true), Some(&[0, 1, 2]));
    }

    #[test]
    fn volumes_that_depend_on_an_index_prevent_a_template() {
        check(|it| volume(it, "/srv", "/mnt/sandbox/data"), None);
        check(|it| volume(it, "/srv", "/mnt"), None);
        check(|it| volume(it, "/srv", "/data/../mnt"), None);
        check(|it| volume(it, "/", "/host"), None);
        check(|it| volume(it, "/proc/1", "/init"), None);
    }
}
