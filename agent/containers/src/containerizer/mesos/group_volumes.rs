//! Provisions the group volumes of the built-in scheduler's tasks.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use agent_model::container_id::is_name;
use agent_model::volume::{DiskSource, Volume};
use protocol::v1;
use task_launch::{GroupVolume, Reference};
use task_secrets::Content;
use tokio::task::block_in_place;

use super::Components;
use crate::container::Container;
use crate::isolators::registry::DockerSupport;
use crate::storage::seed::seed;

impl Components {
    /// Returns the directory of a group volume, which is seeded if it is new.
    pub(super) async fn acquire_group_volume(
        &self,
        (container, support): (&Container, &DockerSupport),
        mount: &v1::Volume,
        GroupVolume { role, id, no_copy }: &GroupVolume,
    ) -> io::Result<PathBuf> {
        let path = &mount.container_path;
        // The leader authorizes the path, so no other mount may have it.
        let is_unique = container.volumes().filter(|it| it.container_path == *path).count() == 1;
        let task = container.task.as_ref().filter(|_| is_unique);
        let task = task.ok_or_else(|| io::Error::other("only a service or job can mount it"))?;
        if !is_name(id) || !role.split('/').all(is_name) {
            return Err(io::Error::other("it is not on this agent"));
        }
        let reference = Reference::Mount(path);
        let fetched = self.store.fetch((&task.framework_id, &task.task_id), reference).await;
        let files = match fetched.map_err(io::Error::other)? {
            Content::Directory(files) => files,
            Content::File(_) => BTreeMap::new(),
        };
        let disk = DiskSource::Shared(PathBuf::new());
        let volume = Volume { role: role.into(), id: id.into(), disk };
        block_in_place(|| {
            let (directory, opened) = support.directories.find(&volume)?;
            let has_root = container.docker.has_root_authority;
            if let Some(image) = container.image.as_ref().filter(|_| has_root && !no_copy) {
                self.images.seed_volume(image, Path::new(path), &directory)?;
            } else {
                let owner = match &container.image_user {
                    Some(user) => Some(user.clone()),
                    None => self.users.of(container).map_err(io::Error::other)?,
                };
                seed((&directory, &opened), &files, owner.as_ref())?;
            }
            Ok(directory)
        })
    }
}
