//! Provisions a container's replica, and the anonymous volumes that its image and its parameters declare.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use agent_model::volume::{DiskSource, Volume};
use agent_shim::container::image_root::{self, Backend};
use agent_shim::container::spec::Spec;
use durable_file::Durability;
use task_secrets::Content;
use tokio::task::block_in_place;

use super::Components;
use super::docker::rejected;
use crate::container::{Container, LaunchError};
use crate::replicas::layer;
use crate::storage::tree;

impl Components {
    /// Waits until the container is the only user of its replica, if it has one.
    pub(super) async fn acquire_replica(&self, container: &Container) -> Result<(), LaunchError> {
        let (Some(replica), Some(image)) = (&container.message.replica, &container.image) else {
            return Ok(());
        };
        if let Some(support) = &self.isolation.docker {
            let disk = DiskSource::Shared(PathBuf::new());
            let volume = Volume { role: replica.role.clone(), id: replica.volume.clone(), disk };
            block_in_place(|| {
                support.directories.check_data(&volume)?;
                support.directories.check_generation(&volume, &container.message.generations)
            })
            .map_err(|error| rejected(error.to_string()))?;
        }
        let acquired = self.replicas.acquire(&container.id, replica).await;
        acquired
            .and_then(|()| block_in_place(|| self.replicas.open(&container.id, replica, image)))
            .map_err(|error| rejected(format!("cannot open the container's files: {error}")))?;
        let layer = layer(self.images.work_dir(), replica);
        let full = self.isolation.full_volumes.lock().unwrap_or_else(PoisonError::into_inner);
        let cause = full.get(&layer).filter(|_| image_root::is_kept(&layer));
        cause.map_or(Ok(()), |cause| Err(LaunchError::LayerFull(cause.clone())))
    }

    /// Backs the writable uploads of a replica with anonymous volumes, so that they keep what it writes.
    pub(super) fn keep_uploads(&self, container: &mut Container) -> Result<(), LaunchError> {
        let (mut kept, mut skipped) = (BTreeMap::new(), Vec::new());
        let mounts: Vec<&Path> =
            container.volumes().map(|mount| Path::new(&mount.container_path)).collect();
        for (index, mount) in container.volumes().enumerate() {
            let Some(Content::Tree(entries, layout)) = container.contents.get(&index) else {
                continue;
            };
            let path = &mount.container_path;
            let keep = || {
                let has_root = container.has_root_authority;
                let entries = tree::restrict(entries, has_root, self.owner(container)?.as_ref())?;
                self.replicas.upload(
                    &container.id,
                    (Path::new(path), &mounts),
                    entries,
                    layout.is_writable,
                )
            };
            if container.message.replica.is_some()
                && let Some((source, edits)) = block_in_place(keep)
                    .map_err(|error| rejected(format!("cannot create volume {path}: {error}")))?
            {
                kept.insert(index, source);
                skipped.extend(edits);
            }
        }
        container.kept_uploads = kept;
        container.skipped_edits.extend(skipped);
        Ok(())
    }

    /// Backs anonymous volumes with host directories, as Docker does. An overlay cannot be the upper directory of
    /// another, which Docker in Docker needs.
    pub(super) fn create_anonymous_volumes(
        &self,
        container: &Container,
        spec: &mut Spec,
    ) -> Result<(), LaunchError> {
        let (Some(image), Some(file_system)) = (&container.image, &mut spec.file_system) else {
            return Ok(());
        };
        let Some(root) = file_system.images().last().cloned() else { return Ok(()) };
        let is_replica = container.message.replica.is_some();
        if is_replica {
            image_root::keep(&root.changes).map_err(LaunchError::Sandbox)?;
        }
        // Mount points inside a volume are created with the permissions of a restricted user, which could fail.
        let Some(docker) = spec.docker.as_ref().filter(|it| is_replica || it.has_root_authority)
        else {
            return Ok(());
        };
        let paths: BTreeSet<_> = docker.anonymous_volumes.iter().collect();
        let is_kernel_path =
            |path: &Path| ["/dev", "/proc", "/sys"].iter().any(|it| path.starts_with(it));
        for (number, path) in paths.into_iter().rev().enumerate() {
            let outer = file_system.targets().filter(|target| path.starts_with(target)).max();
            // An image's volume must not hide the data that an outer mount has at its path.
            let has_files =
                || file_system.outside(path).and_then(|it| it.read_dir().ok()?.next()).is_some();
            let is_hidden = outer.is_some()
                && !container.settings.mounts.anonymous_volumes.contains(path)
                && (!is_replica
                    || !self.replicas.has_volume(&container.id, path) && block_in_place(has_files));
            let suits_layer = root.backend != Backend::Overlay && outer.is_none() && !is_replica;
            if path.parent().is_none()
                || is_kernel_path(path)
                || outer == Some(path.as_path())
                || is_hidden
                || suits_layer
            {
                continue;
            }
            let create = || -> io::Result<_> {
                if let Some(kept) =
                    self.replicas.volume(&container.id, (image, &*file_system), path)?
                {
                    return Ok(kept);
                }
                let directory = root.changes.join(format!("volume-{number}/_data"));
                self.images
                    .create_volume(image, path, &directory, Durability::Volatile)
                    .map(|_| directory)
            };
            let directory = block_in_place(create).map_err(|error| {
                rejected(format!("cannot create volume {}: {error}", path.display()))
            })?;
            file_system.bind_nested(&directory, path);
        }
        Ok(())
    }
}
