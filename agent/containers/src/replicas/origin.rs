//! Copies the anonymous volumes that an adoption could not rename, once their container has terminated.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use agent_shim::container::image_root::{self, Backend, ImageRoot};
use agent_sys::file::proc_fd_path;
use agent_sys::remove::remove;
use agent_sys::root::Root;
use durable_file::Durability;
use nix::errno::Errno;
use nix::fcntl::OFlag;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::record::{Record, directory_name};
use super::{Replicas, lock};
use crate::images::flat;

/// The files of an adopted container that still has volumes among them. A stored format.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The root filesystem as it was launched.
    pub(super) root: ImageRoot,
    /// The directory that the writable layer is renamed to.
    pub(super) layer: PathBuf,
    /// The same, if `layer` is on another filesystem. That is then a symlink to it.
    pub(super) fallback: PathBuf,
    /// The directory of each volume, relative to the layer's. Without one, the volume is part of the root filesystem.
    pub(super) volumes: BTreeMap<PathBuf, Option<PathBuf>>,
}

/// Opens a directory of a root filesystem, if it exists.
fn find(root: &Root, path: &Path) -> io::Result<Option<OwnedFd>> {
    match root.find(path, OFlag::O_PATH | OFlag::O_DIRECTORY) {
        Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP) => Ok(None),
        found => Ok(Some(found?)),
    }
}

pub(super) fn checksum_in(record: &Record, root: &Root, path: &Path) -> io::Result<u64> {
    find(root, path)?.map_or(Ok(0), |it| record.checksum(&proc_fd_path(&it).join(".")))
}

/// Copies a directory completely or not at all.
fn copy(source: &Path, target: &Path) -> io::Result<()> {
    let draft = target.with_file_name(".draft");
    remove(&draft)?;
    let copied = flat::copy(source, &draft, &CancellationToken::new())
        .and_then(|()| durable_file::publish_tree(&draft, target, Durability::Consistent));
    copied.and(remove(&draft))
}

impl Origin {
    fn current_root(&self) -> Option<ImageRoot> {
        let changes =
            [&self.root.changes, &self.fallback, &self.layer].into_iter().find(|it| it.exists())?;
        Some(ImageRoot { changes: changes.clone(), ..self.root.clone() })
    }

    /// Lists the volumes that are not in `parent` yet.
    pub(super) fn remaining(&self, parent: &Path) -> Vec<(&PathBuf, &Option<PathBuf>)> {
        self.volumes
            .iter()
            .filter(|(path, _)| !parent.join(directory_name(path)).exists())
            .collect()
    }

    /// Returns whether a remaining volume differs from the image. One that cannot be read does.
    pub(super) fn has_data(&self, record: &Record, parent: &Path) -> bool {
        let Some(root) = self.current_root() else { return false };
        self.remaining(parent).into_iter().any(|(path, directory)| {
            let found = match directory {
                Some(directory) => record.checksum(&root.changes.join(directory)),
                None => Root::open(&root.own_files()).and_then(|it| checksum_in(record, &it, path)),
            };
            let has_image_files = directory.is_some() || root.backend == Backend::Copy;
            let baseline = record.baselines.get(&directory_name(path)).filter(|_| has_image_files);
            found.ok() != Some(baseline.copied().unwrap_or(0))
        })
    }

    fn copy_to(&self, parent: &Path) -> io::Result<()> {
        let Some(root) = self.current_root() else { return Ok(()) };
        for (path, directory) in self.remaining(parent) {
            let target = parent.join(directory_name(path));
            let copy_from = |files: &Root| {
                find(files, path)?.map_or(Ok(()), |it| copy(&proc_fd_path(&it).join("."), &target))
            };
            if let Some(directory) = directory {
                copy(&root.changes.join(directory), &target)?;
            } else if root.backend == Backend::Copy {
                copy_from(&Root::open(&root.own_files())?)?;
            } else {
                image_root::reset(&root.changes)?;
                root.inspect(copy_from).map_err(io::Error::other)??;
            }
        }
        durable_file::sync_directory(parent)
    }
}

impl Replicas {
    /// Completes the adoption of a terminated container. After a failure, the replica's next container tries again.
    pub fn complete_adoption(&self, container_id: &str) {
        if let Some(Err(error)) = self.used_by(container_id).map(|it| self.extract(&it)) {
            tracing::warn!(container_id, %error, "cannot complete the adoption of a container");
        }
    }

    /// Fails if the persistent volume with this id lacks data that an adopted container still has.
    pub fn check_complete(&self, volume_id: &str) -> io::Result<()> {
        if lock(&self.records)
            .values()
            .any(|it| it.launch.volume == volume_id && it.origin.is_some())
        {
            return Err(io::Error::other(
                "the data of an anonymous volume is still in an adopted container; restart its service once",
            ));
        }
        Ok(())
    }

    /// Copies the remaining volumes of a replica that does not run.
    pub(super) fn extract(&self, record: &Record) -> io::Result<()> {
        let Some(origin) = &record.origin else { return Ok(()) };
        let _only = lock(&self.adoption);
        origin.copy_to(&self.create_volumes_directory(record)?).map_err(|error| {
            io::Error::other(format!("cannot copy the earlier container's volumes: {error}"))
        })?;
        self.clear_origin(&record.launch.status.id)
    }

    pub(super) fn clear_origin(&self, id: &str) -> io::Result<()> {
        lock(&self.records).get_mut(id).map_or(Ok(()), |record| {
            record.origin = None;
            self.persist(record)
        })
    }
}
