//! Makes a running container a replica, such as one that release 0.3.0 launched. Its mounts survive the renames.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use agent_shim::container::image_root::{self, Backend, ImageRoot};
use agent_shim::container::spec::Spec;
use agent_sys::file::proc_fd_path;
use agent_sys::root::Root;
use nix::fcntl::OFlag;
use task_preparation::replica::{ReplicaLaunch, ReplicaStatus, container_of};

use super::record::{Record, directory_name};
use super::{LAYER, Replicas, check_names, lock};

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
            let mut moves = Vec::new();
            for path in spec.docker.iter().flat_map(|docker| &docker.anonymous_volumes) {
                let Some(source) = file_system.outside(path).filter(|_| !record.is_scratch(path))
                else {
                    continue;
                };
                record.note_mount_points(file_system.targets(), path);
                if source == root.changes {
                    self.check_unwritten(&record, root, path)?;
                } else if source.parent().and_then(Path::parent) == Some(root.changes.as_path()) {
                    let baseline = self.baseline(&record, root, path)?;
                    record.baselines.insert(directory_name(path), baseline);
                    moves.push((
                        source,
                        self.create_volumes_directory(&record)?.join(directory_name(path)),
                    ));
                }
            }
            record.layers.clone_from(&root.layers);
            self.store(&record)?;
            for (source, target) in moves.iter().filter(|(source, _)| source.exists()) {
                fs::rename(source, target)?;
            }
            match fs::rename(&root.changes, &layer) {
                Err(error) if error.kind() == ErrorKind::CrossesDevices => {}
                result => result.and_then(|()| image_root::keep(&layer))?,
            }
        }
        Ok(self.scan(container_id).unwrap_or(record.launch.status))
    }

    /// Returns the checksum of the image's files at `path`.
    fn baseline(&self, record: &Record, root: &ImageRoot, path: &Path) -> io::Result<u64> {
        let staging = self.images.partial();
        let image = ImageRoot { changes: staging.directory.clone(), ..root.clone() };
        image.inspect(|files| checksum_in(record, files, path)).map_err(io::Error::other)?
    }

    /// Fails if a volume that is only a directory of the writable layer has data.
    fn check_unwritten(&self, record: &Record, root: &ImageRoot, path: &Path) -> io::Result<()> {
        let expected =
            if root.backend == Backend::Copy { self.baseline(record, root, path)? } else { 0 };
        if checksum_in(record, &Root::open(&root.own_files())?, path)? == expected {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "the data in {} is part of the writable layer",
            path.display()
        )))
    }
}

fn checksum_in(record: &Record, root: &Root, path: &Path) -> io::Result<u64> {
    let Ok(directory) = root.find(path, OFlag::O_PATH | OFlag::O_DIRECTORY) else { return Ok(0) };
    record.checksum(&proc_fd_path(&directory).join("."))
}
