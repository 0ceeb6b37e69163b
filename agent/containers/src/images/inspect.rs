//! Reads an image's files before its container starts.

use std::fs;
use std::io;
use std::path::Path;

use agent_shim::container::image_root::ImageRoot;
use agent_sys::file::proc_fd_path;
use agent_sys::root::Root;
use durable_file::Durability;
use nix::fcntl::OFlag;
use tokio_util::sync::CancellationToken;

use super::{Image, Images, flat};

impl Images {
    /// Calls `read` with the image's merged root filesystem.
    pub(crate) fn inspect<T: Send>(
        &self,
        image: &Image,
        read: impl FnOnce(&Root) -> T + Send,
    ) -> Result<T, String> {
        let partial = self.partial();
        let (store, layers) = (self.layers(), image.layers.clone());
        ImageRoot {
            store,
            layers,
            changes: partial.directory.clone(),
            backend: self.flags.backend(),
        }
        .inspect(read)
    }

    /// Creates an anonymous volume from the image's directory at `path`, completely or not at all. Returns whether it is new.
    pub(crate) fn create_volume(
        &self,
        image: &Image,
        path: &Path,
        volume: &Path,
        durability: Durability,
    ) -> io::Result<bool> {
        if let Ok(found) = volume.symlink_metadata() {
            // An imported archive can have a symlink there.
            return if found.is_dir() {
                Ok(false)
            } else {
                Err(io::ErrorKind::NotADirectory.into())
            };
        }
        let draft = volume.with_file_name(".draft");
        agent_sys::remove::remove(&draft)?;
        fs::create_dir_all(&draft)?;
        self.copy_directory(image, path, &draft)?;
        // Files that a power failure has truncated would count as a container's data.
        let is_empty = fs::read_dir(&draft)?.next().is_none();
        let durability = if is_empty { Durability::Volatile } else { durability };
        durable_file::publish_tree(&draft, volume, durability).map(|()| true)
    }

    /// Copies the image's directory at `path`, with its owner and mode, into `volume`. Returns whether the image has it.
    pub(crate) fn copy_directory(
        &self,
        image: &Image,
        path: &Path,
        volume: &Path,
    ) -> io::Result<bool> {
        let copy = |root: &Root| match root.find(path, OFlag::O_PATH | OFlag::O_DIRECTORY) {
            Ok(source) => {
                flat::copy(&proc_fd_path(&source).join("."), volume, &CancellationToken::new())
                    .map(|()| true)
            }
            Err(_) => Ok(false),
        };
        self.inspect(image, copy).map_err(io::Error::other)?
    }
}
