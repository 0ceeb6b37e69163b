//! Prepares a container's filesystem for the next index of its task slot.

use std::io;
use std::path::Path;

use agent_sys::remove::clear;

use super::{FileSystem, Mount, Source};
use crate::container::image_root::Backend;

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

    /// Empties the writable layer, which must not be mounted.
    pub(crate) fn discard_changes(&self) -> io::Result<()> {
        let mut overlays = self.images().filter(|image| image.backend == Backend::Overlay);
        overlays.try_for_each(|image| clear(&image.changes))
    }
}
