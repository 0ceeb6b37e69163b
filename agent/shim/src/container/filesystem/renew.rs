//! Prepares a container's filesystem for the next index or task of its slot.

use std::io;
use std::path::{Path, PathBuf};

use agent_sys::file::optional;
use agent_sys::remove::clear;

use super::{FileSystem, Mount, Source};
use crate::container::image_root::Backend;
use crate::container::spec::Spec;

impl FileSystem {
    /// Returns whether another sandbox than `directory` and an empty writable layer make the filesystem as good as new.
    pub fn can_move_bind(&self, directory: &Path) -> bool {
        // Only the agent can fill an anonymous volume, which is beside the writable layer.
        let is_private = |source: &Path| {
            source.starts_with(directory)
                || self.images().any(|image| source.starts_with(&image.changes))
        };
        let is_movable = |mount: &Mount| match &mount.source {
            Source::Path(source) if source == directory => mount.reached_from.is_none(),
            Source::Path(source) | Source::Alone(source) | Source::Covered(source) => {
                !is_private(source)
            }
            Source::Memory(_) => true,
            Source::Shared(_) | Source::Image(_) | Source::HostMemory => false,
        };
        self.images().all(|image| image.backend != Backend::Copy)
            && !self.is_sealed()
            && self.mounts.iter().all(is_movable)
    }

    /// Replaces the sandbox `from` with `to`.
    pub(crate) fn move_bind(&mut self, from: &Path, to: &Path) {
        for mount in &mut self.mounts {
            if matches!(&mount.source, Source::Path(source) if source == from) {
                mount.source = Source::Path(to.to_owned());
            }
            if let Ok(rest) = mount.target.strip_prefix(from) {
                mount.target = to.iter().chain(rest).collect();
            }
        }
    }

    /// Returns whether the next program of a slot has another host path in place of this one. The indexes of an array
    /// differ only in their sandboxes. The tasks of a framework also have their own cgroups and files in `/etc`.
    pub(super) fn is_of_one_task(&self, path: &Path, spec: &Spec) -> bool {
        let mut cgroups = spec.cgroups.iter().filter_map(|entry_file| entry_file.parent());
        path == spec.directory
            || spec.may_leave_slot
                && (self.own_files.iter().any(|own| own == path) || cgroups.any(|own| own == path))
    }

    /// Returns a copy without the host paths that differ between the tasks of a slot.
    pub(crate) fn without_own_paths(&self, spec: &Spec) -> Self {
        let mut common = Self { own_files: Vec::new(), ..self.clone() };
        for mount in &mut common.mounts {
            if matches!(&mount.source, Source::Path(path) if self.is_of_one_task(path, spec)) {
                mount.source = Source::Path(PathBuf::new());
            }
        }
        if let Some(image) = &mut common.image {
            image.changes = PathBuf::new();
        }
        common
    }

    /// Returns the directory of the root's writable layer.
    pub(crate) fn layer(&self) -> Option<&Path> {
        Some(&self.image.as_ref()?.changes)
    }

    /// Empties the writable layer, which must not be mounted.
    pub(crate) fn discard_changes(&self) -> io::Result<()> {
        let mut overlays = self.images().filter(|image| image.backend == Backend::Overlay);
        overlays.try_for_each(|image| optional(clear(&image.changes)).map(drop))
    }
}
