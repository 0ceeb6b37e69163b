//! Isolator `filesystem/posix`: exposes persistent volumes in the sandbox.

mod remount;
mod running;
mod writers;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_config::Flags;
use agent_model::allocation::Allocation;
use agent_model::launch::{IsolateError, ParentExecutor};
use agent_model::volume::Volume;
use agent_shim::container::spec::{MountedVolume, Spec, inode};
use agent_sys::impersonate::Credentials;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use protocol::v1;
use protocol::v1::volume::Mode;

use self::writers::Writers;
use super::linux::MountTarget;
use crate::container::user::SwitchUser;
use crate::container::{Container, RunningParent};
use crate::isolators::Isolator;
use crate::storage::sandbox;
use crate::storage::volume_directories::VolumeDirectories;
use crate::storage::volume_paths::VolumePath;

#[derive(Debug)]
pub(crate) struct PersistentVolumes {
    work_dir: PathBuf,
    runtime_dir: PathBuf,
    directories: Arc<VolumeDirectories>,
    users: SwitchUser,
    /// The containers with writable volumes.
    writers: Mutex<Writers>,
}

impl PersistentVolumes {
    pub(crate) fn new(config: &Flags, directories: Arc<VolumeDirectories>) -> Self {
        Self {
            work_dir: config.work_dir.clone(),
            runtime_dir: config.runtime_dir(),
            directories,
            users: SwitchUser::new(config.switch_user),
            writers: Mutex::default(),
        }
    }

    /// Locks the map. Poisoning is harmless, because every change is a single call.
    fn writers(&self) -> MutexGuard<'_, Writers> {
        self.writers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn mounted(&self, resource: &v1::Resource) -> Option<MountedVolume> {
        let info = resource.disk.as_ref()?.volume.as_ref()?;
        let directory = Volume::of(resource)?.directory(&self.work_dir);
        let (inside, is_read_only) = (info.container_path.clone(), info.mode() == Mode::Ro);
        Some(MountedVolume { directory, inside, is_read_only })
    }

    /// Returns the directories of the writable volumes among `resources`.
    fn writable(&self, resources: &[v1::Resource]) -> BTreeSet<PathBuf> {
        let mounted = resources.iter().filter_map(|resource| self.mounted(resource));
        mounted.filter(|it| !it.is_read_only).map(|it| it.directory).collect()
    }

    /// Exposes a resource in a sandbox for processes of `owner`, if it is a persistent volume.
    fn expose(
        &self,
        container: &Container,
        sandbox: &Path,
        owner: Option<&Credentials>,
        resource: &v1::Resource,
        spec: &mut Spec,
    ) -> Result<(), IsolateError> {
        let Some(volume) = Volume::of(resource) else { return Ok(()) };
        let info = resource.disk.as_ref().and_then(|disk| disk.volume.as_ref());
        let Some(info) = info else { return Ok(()) };
        let failed = cannot_use(&volume);
        let (directory, opened) = self.directories.find(&volume).map_err(failed)?;
        self.directories
            .check_generation(&volume, &container.message.generations)
            .map_err(failed)?;
        self.directories.admit(&directory, spec).map_err(failed)?;
        // The owner changes only if no other container writes to the volume.
        if info.mode() == Mode::Rw
            && self.writers().add(&container.id, &directory)
            && container.seed_of(&info.container_path).is_none()
        {
            sandbox::set_owner(&opened, owner).map_err(failed)?;
        }
        spec.volumes.extend(self.mounted(resource).zip(inode(&opened)));
        let target = MountTarget::new(sandbox, &info.container_path, info.mode());
        MountTarget { is_executor_sandbox: sandbox != container.sandbox, ..target }
            .link(&directory, spec)
    }
}

fn cannot_use(volume: &Volume) -> impl Fn(io::Error) -> IsolateError + Copy {
    |source| IsolateError::Io {
        doing: format!("cannot use the persistent volume {}", volume.id),
        source,
    }
}

impl Isolator for PersistentVolumes {
    fn name(&self) -> &'static str {
        "filesystem/posix"
    }

    fn wait_until_ready(&self, container: &Container) -> Option<BoxFuture<'static, ()>> {
        let outer = container.parent.iter().flat_map(|parent| &parent.resources);
        let volumes = container.share.resources.iter().chain(outer).filter_map(Volume::of);
        let on_other_disks = volumes.filter(|volume| !volume.disk.is_work_dirs());
        let reached = on_other_disks.map(|volume| Arc::clone(&self.directories).reach(volume));
        Some(join_all(reached.collect::<Vec<_>>()).map(drop).boxed())
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let Container { sandbox, share, parent, .. } = container;
        let owner = spec.user.clone();
        let mut resources = share.resources.iter();
        resources.try_for_each(|resource| {
            self.expose(container, sandbox, owner.as_ref(), resource, spec)
        })?;
        let Some(ParentExecutor { sandbox, user, resources, .. }) = parent else { return Ok(()) };
        if !resources.iter().any(|resource| Volume::of(resource).is_some()) {
            return Ok(());
        }
        let owner = self.users.credentials(user)?;
        let mut resources = resources.iter();
        resources.try_for_each(|resource| {
            self.expose(container, sandbox, owner.as_ref(), resource, spec)
        })
    }

    fn adopt(&self, container: &Container) {
        let mut volumes = self.writable(&container.share.resources);
        volumes.extend(container.parent.iter().flat_map(|it| self.writable(&it.resources)));
        for directory in volumes {
            self.writers().add(&container.id, &directory);
        }
    }

    /// The next task may get a terminated task's volume before [`Self::detach_volumes`] has finished.
    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        let own = self.writable(&share.resources);
        self.writers().update(container_id, own);
        Ok(())
    }

    fn detach_volumes(&self, container_id: &str, host: &RunningParent) -> Result<(), IsolateError> {
        let doing = "cannot detach volumes from the executor".to_owned();
        self.detach_unused(container_id, host).map_err(|source| IsolateError::Io { doing, source })
    }

    fn add_volume(
        &self,
        container_id: &str,
        host: &RunningParent,
        volume: &v1::Resource,
    ) -> Result<(), IsolateError> {
        self.add(container_id, host, volume)
    }

    fn release(&self, container_id: &str) {
        self.writers().update(container_id, BTreeSet::new());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(role: &str, id: &str) -> v1::Resource {
        let persistence =
            v1::resource::disk_info::Persistence { id: id.to_owned(), ..Default::default() };
        let disk = v1::resource::DiskInfo { persistence: Some(persistence), ..Default::default() };
        let reservation =
            v1::resource::ReservationInfo { role: Some(role.to_owned()), ..Default::default() };
        v1::Resource { reservations: vec![reservation], disk: Some(disk), ..Default::default() }
    }

    fn check(role: &str, id: &str, expected: Option<&str>) {
        let volume = Volume::of(&volume(role, id));
        let directory = volume.map(|volume| volume.directory(Path::new("/w")));
        assert_eq!(directory, expected.map(PathBuf::from));
    }

    #[test]
    fn volumes_have_a_directory_of_their_own() {
        check("a", "v", Some("/w/volumes/roles/a/v"));
        check("a/b", "v", Some("/w/volumes/roles/a b/v"));
    }

    #[test]
    fn volumes_are_stored_on_their_source_disk() {
        let check = |source: &str, expected: &str| {
            let mut resource = volume("a", "v");
            let source = serde_json::from_str(source).expect("a source");
            resource.disk.as_mut().expect("a disk").source = Some(source);
            let directory = Volume::of(&resource).map(|it| it.directory(Path::new("/w")));
            assert_eq!(directory.as_deref(), Some(Path::new(expected)));
        };
        check(r#"{"type":"PATH","path":{"root":"/ssd"}}"#, "/ssd/volumes/roles/a/v");
        check(r#"{"type":"PATH","path":{"root":"ssd"}}"#, "/w/ssd/volumes/roles/a/v");
        check(r#"{"type":"MOUNT","mount":{"root":"/disk1"}}"#, "/disk1/volumes/roles/a/v");
    }

    #[test]
    fn ids_and_roles_that_escape_are_rejected() {
        check("a", "..", None);
        check("a/../b", "v", None);
        check("a", "v/w", None);
    }
}
