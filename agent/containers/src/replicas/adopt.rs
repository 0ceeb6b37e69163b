//! Makes a running container a replica, if it was not launched as one. Its mounts survive the renames.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use agent_model::layout::RUN;
use agent_shim::container::image_root::{self, Backend, ImageRoot};
use agent_shim::container::spec::Spec;
use task_preparation::replica::{ReplicaLaunch, ReplicaStatus, container_of};

use super::origin::{Origin, checksum_in};
use super::record::{Record, directory_name};
use super::{LAYER, Replicas, check_names, lock};

/// Returns false if the paths are on different filesystems.
fn try_rename(source: &Path, target: &Path) -> io::Result<bool> {
    match fs::rename(source, target) {
        Err(error) if error.kind() == ErrorKind::CrossesDevices => Ok(false),
        result => result.map(|()| true),
    }
}

impl Replicas {
    /// Moves the anonymous volumes and the writable layer of a container out of the directory that is deleted with it.
    /// It completes an earlier attempt.
    pub fn adopt(
        &self,
        container_id: &str,
        spec: &Spec,
        mut launch: ReplicaLaunch,
    ) -> io::Result<ReplicaStatus> {
        check_names(&launch)?;
        let _only = lock(&self.adoption);
        launch.status.container = container_of(container_id);
        let new = Record { launch, user: Some(container_id.into()), ..Record::default() };
        let mut record = self.used_by(container_id).unwrap_or(new);
        let layer = self.directory.join(&record.launch.status.id).join(LAYER);
        let file_system = spec.file_system.as_ref().filter(|it| it.is_image());
        let root = file_system.and_then(|it| it.images().last());
        let root = root.filter(|root| root.changes != layer && root.changes.exists());
        if let Some((file_system, root)) = file_system.zip(root) {
            let mut volumes = BTreeMap::new();
            for path in spec.docker.iter().flat_map(|docker| &docker.anonymous_volumes) {
                let is_kept = !record.is_scratch(path) && path.parent().is_some();
                let Some(source) = file_system.outside(path).filter(|_| is_kept) else { continue };
                let directory = match source.strip_prefix(&root.changes) {
                    Ok(_) if source == root.changes && root.backend != Backend::Bind => None,
                    Ok(inner) if inner.components().count() == 2 => Some(inner.to_owned()),
                    _ => continue,
                };
                record.note_mount_points(file_system.targets(), path);
                let baseline = self.baseline(&record, root, path)?;
                record.baselines.insert(directory_name(path), baseline);
                volumes.insert(path.clone(), directory);
            }
            let fallback =
                self.work_dir.join(RUN).join(format!("replica-{}", record.launch.status.id));
            let origin = Origin { root: root.clone(), layer, fallback, volumes };
            record.layers.clone_from(&root.layers);
            record.origin = Some(origin.clone());
            self.store(&record)?;
            self.rename_files(&record, &origin)?;
        }
        Ok(self.scan(container_id).unwrap_or(record.launch.status))
    }

    fn rename_files(&self, record: &Record, origin: &Origin) -> io::Result<()> {
        let (parent, changes) = (self.volumes_directory(record), &origin.root.changes);
        let mut is_complete = true;
        for (path, directory) in origin.remaining(&parent) {
            let target = self.create_volumes_directory(record)?.join(directory_name(path));
            is_complete &= directory
                .as_ref()
                .map_or(Ok(false), |it| try_rename(&changes.join(it), &target))?;
        }
        if !try_rename(changes, &origin.layer)? {
            fs::rename(changes, &origin.fallback)?;
            std::os::unix::fs::symlink(&origin.fallback, &origin.layer)?;
        }
        image_root::keep(&origin.layer)?;
        if is_complete { self.clear_origin(&record.launch.status.id) } else { Ok(()) }
    }

    /// Returns the checksum of the image's files at `path`.
    fn baseline(&self, record: &Record, root: &ImageRoot, path: &Path) -> io::Result<u64> {
        let staging = self.images.partial();
        let image = ImageRoot { changes: staging.directory.clone(), ..root.clone() };
        image.inspect(|files| checksum_in(record, files, path)).map_err(io::Error::other)?
    }
}
