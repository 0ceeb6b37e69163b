//! Keeps the writable layer and the anonymous volumes of a [replica](task_preparation::replica) between its tasks.
//!
//! `<work_dir>/replicas/<id>` has the record and the layer. The volumes are at the path of a persistent volume, which the
//! scheduler creates once they have data. Only the destruction of that volume deletes data.

mod adopt;
mod contents;
mod origin;
mod record;
mod unclaimed;
mod uploads;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_model::container_id::is_name;
use agent_model::layout::REPLICAS;
use agent_shim::container::filesystem::FileSystem;
use agent_shim::container::image_root;
use agent_sys::directory_watch::DirectoryWatch;
use agent_sys::file::optional;
use agent_sys::remove::remove;
use durable_file::{Durability, Writer};
use task_preparation::replica::{ReplicaLaunch, ReplicaStatus, is_anonymous};

use self::record::{Record, directory_name};
use crate::images::{Image, Images};
use crate::storage::host_data::HostData;
use crate::storage::merge;
use crate::storage::volume_paths::VolumePath;

const RECORD: &str = "record";
const LAYER: &str = "layer";
/// The directory, among a replica's volumes, in which they are deleted.
const DISCARDED: &str = ".discarded";
/// The user of a replica while its files are deleted. No container has this id.
const COLLECTOR: &str = "";
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The replicas of an agent.
#[derive(Debug)]
pub struct Replicas {
    work_dir: PathBuf,
    directory: PathBuf,
    images: Images,
    /// By the replica's id. Only its user changes a replica's files.
    records: Mutex<BTreeMap<String, Record>>,
    adoption: Mutex<()>,
    /// The containers that the agent has recovered, while the records are unread because their disk is missing.
    unrecovered: Mutex<Option<BTreeSet<String>>>,
}

/// Where a replica uses disk space.
#[derive(Debug)]
pub struct ReplicaFiles {
    pub layer: PathBuf,
    pub volumes: PathBuf,
    pub role: String,
    pub container_id: Option<String>,
}

/// Returns the directory of a replica's writable layer.
pub(crate) fn layer(work_dir: &Path, launch: &ReplicaLaunch) -> PathBuf {
    work_dir.join(REPLICAS).join(&launch.status.id).join(LAYER)
}

/// Deletes a writable layer. An adopted one can be a symlink to another filesystem.
fn remove_layer(layer: &Path) -> io::Result<()> {
    let Ok(target) = fs::read_link(layer) else { return remove(layer) };
    remove(&target).and_then(|()| fs::remove_file(layer))
}

/// Deletes the directory with a replica's volumes. What an interruption leaves does not count as data.
fn discard(volumes: &Path) -> io::Result<()> {
    let trash = volumes.join(DISCARDED);
    if volumes.exists() {
        remove(&trash)?;
        let entries = fs::read_dir(volumes)?.collect::<io::Result<Vec<_>>>()?;
        fs::create_dir(&trash)?;
        entries.iter().try_for_each(|it| fs::rename(it.path(), trash.join(it.file_name())))?;
        remove(&trash)?;
    }
    remove(volumes)
}

fn check_names(launch: &ReplicaLaunch) -> io::Result<()> {
    let ReplicaLaunch { status, role, volume, .. } = launch;
    let is_valid = is_name(&status.id)
        && is_name(volume)
        && is_anonymous(volume)
        && role.split('/').all(is_name);
    is_valid.then_some(()).ok_or_else(|| io::Error::other("the replica has an invalid name"))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the key under which a replica keeps its image from being pruned.
fn image_user(id: &str) -> String {
    format!("{REPLICAS}/{id}")
}

impl Replicas {
    pub(crate) fn new(images: Images) -> Self {
        let work_dir = images.work_dir().to_owned();
        let directory = work_dir.join(REPLICAS);
        let (records, adoption, unrecovered) = Default::default();
        Self { work_dir, directory, images, records, adoption, unrecovered }
    }

    /// Loads the records. Without its record, a replica loses its layer, and all files in its volumes count as data.
    pub(crate) fn recover(&self, containers: &BTreeSet<String>) {
        *lock(&self.unrecovered) = Some(containers.clone());
        if let Err(error) = self.check_disk() {
            tracing::warn!(%error, "cannot recover the replicas");
        }
    }

    /// Fails while the disk of the replicas is missing, so that none starts with a new layer. Loads the records once it is back.
    fn check_disk(&self) -> io::Result<()> {
        HostData::watch_disk(&self.work_dir, REPLICAS)?;
        let mut unrecovered = lock(&self.unrecovered);
        if let Some(containers) = unrecovered.take() {
            self.load(&containers);
        }
        Ok(())
    }

    fn load(&self, containers: &BTreeSet<String>) {
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let bytes = fs::read(entry.path().join(RECORD)).unwrap_or_default();
            let mut record: Record = serde_json::from_slice(&bytes).unwrap_or_default();
            let id = entry.file_name().to_string_lossy().into_owned();
            record.user.take_if(|user| !containers.contains(user.as_str()));
            self.images.mark_used(&image_user(&id), &record.layers);
            lock(&self.records).insert(id, record);
        }
    }

    /// Makes a container the only user of a replica, once its predecessor is removed.
    pub(crate) async fn acquire(
        &self,
        container_id: &str,
        launch: &ReplicaLaunch,
    ) -> io::Result<()> {
        check_names(launch)?;
        self.check_disk()?;
        while !self.try_acquire(container_id, &launch.status.id) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn try_acquire(&self, container_id: &str, id: &str) -> bool {
        let mut records = lock(&self.records);
        let record = records.entry(id.into()).or_default();
        record.is_released = false;
        record.user.get_or_insert_with(|| container_id.into()).as_str() == container_id
    }

    /// Prepares an acquired replica. Another container or image gets a new layer, and new volumes unless they have data.
    pub(crate) fn open(
        &self,
        container_id: &str,
        launch: &ReplicaLaunch,
        image: &Image,
    ) -> io::Result<()> {
        let earlier = self.used_by(container_id).unwrap_or_default();
        self.extract(&earlier)?;
        let layers = image.layers.clone();
        let mut record = Record { launch: launch.clone(), layers, origin: None, ..earlier.clone() };
        record.launch.status.has_data |= earlier.launch.status.has_data;
        let (layer, volumes) = (layer(&self.work_dir, launch), self.volumes_directory(&record));
        let former = self.volumes_directory(&earlier);
        if check_names(&earlier.launch).is_ok() && former.exists() && !volumes.exists() {
            // The service has another role.
            let merges = self.merge_record(&record);
            merges.parent().map_or(Ok(()), fs::create_dir_all)?;
            optional(fs::rename(self.merge_record(&earlier), merges))?;
            fs::rename(former, self.create_volumes_directory(&record)?)?;
        }
        let is_same = earlier.launch.status.container == launch.status.container
            && earlier.layers == image.layers;
        if is_same && image_root::is_kept(&layer) {
            image_root::reset(&layer)?;
        } else {
            remove_layer(&layer)?;
        }
        if !is_same && !record.has_data(&volumes) {
            optional(fs::remove_file(self.merge_record(&record)))?;
            discard(&volumes)?;
            record.baselines.clear();
        }
        self.store(&record)
    }

    /// Returns the directory of an anonymous volume, unless it is deleted with the container's writable layer.
    pub(crate) fn volume(
        &self,
        container_id: &str,
        (image, file_system): (&Image, &FileSystem),
        path: &Path,
    ) -> io::Result<Option<PathBuf>> {
        let Some(mut record) = self.used_by(container_id).filter(|it| !it.is_scratch(path)) else {
            return Ok(None);
        };
        let name = directory_name(path);
        let directory = self.create_volumes_directory(&record)?.join(&name);
        record.note_mount_points(file_system.targets(), path);
        let is_new = self.images.create_volume(image, path, &directory, Durability::Consistent)?;
        let baseline = if is_new {
            record.checksum(&directory)?
        } else {
            record.baselines.get(&name).copied().unwrap_or(0)
        };
        record.baselines.insert(name, baseline);
        self.store(&record).map(|()| Some(directory))
    }

    /// Returns whether a container has anonymous volumes that outlast it. Does not block.
    pub fn has_volumes(&self, container_id: &str) -> bool {
        self.change(container_id, |record| !record.baselines.is_empty()).unwrap_or(false)
    }

    pub(crate) fn has_volume(&self, container_id: &str, path: &Path) -> bool {
        self.used_by(container_id)
            .is_some_and(|it| self.volumes_directory(&it).join(directory_name(path)).exists())
    }

    /// Returns the container whose anonymous volumes are in the persistent volume with this id.
    pub fn user_of(&self, volume_id: &str) -> Option<String> {
        lock(&self.records).values().find(|it| it.launch.volume == volume_id)?.user.clone()
    }

    /// Lists the directories of all replicas.
    pub fn files(&self) -> Vec<ReplicaFiles> {
        let records: Vec<Record> = lock(&self.records).values().cloned().collect();
        let files = |record: Record| ReplicaFiles {
            layer: layer(&self.work_dir, &record.launch),
            volumes: self.volumes_directory(&record),
            role: record.launch.role,
            container_id: record.user,
        };
        records.into_iter().filter(|it| check_names(&it.launch).is_ok()).map(files).collect()
    }

    /// Starts watching the volumes of a container.
    pub fn watch(&self, container_id: &str) -> Option<DirectoryWatch> {
        let record = self.used_by(container_id).filter(|it| !it.launch.status.has_data)?;
        Some(DirectoryWatch::new(&self.volumes_directory(&record)))
    }

    /// Checks the volumes of a container for data.
    pub fn scan(&self, container_id: &str) -> Option<ReplicaStatus> {
        let seen = self.used_by(container_id)?;
        let is_new = !seen.launch.status.has_data && seen.has_data(&self.volumes_directory(&seen));
        self.change(container_id, |record| {
            record.launch.status.has_data |= is_new;
            if is_new && let Err(error) = self.persist(record) {
                tracing::warn!(container_id, %error, "cannot persist replica");
            }
            record.launch.status.clone()
        })
    }

    /// Frees the replica of a terminated container.
    pub(crate) fn release(&self, container_id: &str) {
        self.complete_adoption(container_id);
        if self.change(container_id, |record| record.user = None).is_some() {
            self.collect();
        }
    }

    /// Deletes all other replicas in the background, or when their containers are removed.
    pub fn retain(self: Arc<Self>, ids: &BTreeSet<String>) {
        for (id, record) in &mut *lock(&self.records) {
            record.is_released = !ids.contains(id);
        }
        tokio::task::spawn_blocking(move || self.collect());
    }

    fn collect(&self) {
        let next = || {
            let mut records = lock(&self.records);
            let (id, record) =
                records.iter_mut().find(|(_, it)| it.is_released && it.user.is_none())?;
            record.user = Some(COLLECTOR.into());
            Some((id.clone(), record.clone()))
        };
        while let Some((id, record)) = next() {
            if let Err(error) = self.extract(&record) {
                tracing::warn!(replica = id.as_str(), %error, "cannot remove replica");
                lock(&self.records).insert(id, Record { user: None, is_released: false, ..record });
                continue;
            }
            let removed = self
                .remove_volumes(&record)
                .and_then(|()| remove_layer(&self.directory.join(&id).join(LAYER)))
                .and_then(|()| remove(&self.directory.join(&id)));
            if let Err(error) = removed {
                tracing::warn!(replica = id.as_str(), %error, "cannot remove replica");
            }
            self.images.release(&image_user(&id));
            lock(&self.records).remove(&id);
        }
    }

    fn remove_volumes(&self, record: &Record) -> io::Result<()> {
        let volumes = self.volumes_directory(record);
        if check_names(&record.launch).is_err() || !volumes.exists() {
            Ok(())
        } else if record.has_data(&volumes) {
            tracing::info!(directory = %volumes.display(), "keeping the data of a removed replica");
            Ok(())
        } else {
            discard(&volumes)
        }
    }

    fn merge_record(&self, record: &Record) -> PathBuf {
        merge::record_path(&self.work_dir, &record.volume())
    }

    fn volumes_directory(&self, record: &Record) -> PathBuf {
        record.volume().directory(&self.work_dir)
    }

    /// Only root may enter it, because the volumes may contain setuid programs.
    fn create_volumes_directory(&self, record: &Record) -> io::Result<PathBuf> {
        let directory = self.volumes_directory(record);
        fs::create_dir_all(&directory)?;
        fs::set_permissions(&directory, Permissions::from_mode(0o700)).map(|()| directory)
    }

    fn change<T>(&self, container_id: &str, change: impl FnOnce(&mut Record) -> T) -> Option<T> {
        lock(&self.records)
            .values_mut()
            .find(|it| it.user.as_deref() == Some(container_id))
            .map(change)
    }

    fn used_by(&self, container_id: &str) -> Option<Record> {
        lock(&self.records).values().find(|it| it.user.as_deref() == Some(container_id)).cloned()
    }

    /// Replaces a record. Its user keeps the image in use meanwhile.
    fn store(&self, record: &Record) -> io::Result<()> {
        let id = &record.launch.status.id;
        self.persist(record)?;
        self.images.release(&image_user(id));
        self.images.mark_used(&image_user(id), &record.layers);
        lock(&self.records).insert(id.clone(), record.clone());
        Ok(())
    }

    fn persist(&self, record: &Record) -> io::Result<()> {
        let directory = self.directory.join(&record.launch.status.id);
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        // Without the record of an origin, the data in the layer would be deleted.
        let writer = if record.origin.is_some() { Writer::durable() } else { Writer::volatile() };
        writer.replace(&directory.join(RECORD), &serde_json::to_vec(record)?)
    }
}
