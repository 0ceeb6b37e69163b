//! Creates and deletes persistent volume directories, safely across crashes.
//!
//! A file next to the checkpoint records each volume's generation and disk. The directories are reconciled with the
//! desired state before a container gets a volume, and after a restart. The event loop never waits for this, because a
//! disk may be unresponsive.

mod destruction;
mod disk;
mod missing_data;
mod records;
mod stored;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_model::volume::{DiskSource, Volume, VolumeGenerations};
use agent_shim::container::spec::Spec;
use agent_sys::disk_queue::run_queued;
use agent_sys::private_directory;
use rustix::fs::{XattrFlags, fsetxattr, getxattr};
use serde::{Deserialize, Serialize};
use task_preparation::replica::is_anonymous;
use tokio::sync::{Notify, Semaphore, watch};

use self::disk::Disk;
pub use self::disk::{check_mounted, clear_trash};
pub use self::missing_data::{ARRIVAL_ROLES, ARRIVALS, INCOMPLETE};
pub use self::records::Records;
use super::access::Admissions;
use super::root_volumes;
use super::volume_paths::{DiskPath, VolumePath};

/// Path of the volume list in the work directory.
const FILE: &str = "meta/volumes";
/// The attribute of a volume's directory that holds its generation. Only root can change it (xattr(7)).
pub const GENERATION_XATTR: &str = "trusted.mesolith.began";

/// An existing volume.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "stored::StoredVolume")]
struct TrackedVolume {
    since: u64,
    /// The id of its disk, unless none has been recorded yet.
    disk: Option<String>,
}

impl TrackedVolume {
    fn new(since: u64) -> Self {
        Self { since, disk: None }
    }
}

type VolumeMap = BTreeMap<Volume, TrackedVolume>;

/// Reconciles volume directories. An unresponsive disk blocks only its own users.
#[derive(Debug)]
pub struct VolumeDirectories {
    work_dir: PathBuf,
    /// The desired volumes. `None` until they are first set.
    desired: Mutex<Option<Arc<VolumeGenerations>>>,
    disks: Mutex<BTreeMap<DiskSource, Arc<DiskState>>>,
    volume_list: Mutex<VolumeList>,
    admissions: Mutex<Admissions>,
    records: watch::Sender<Records>,
    new_copies: Notify,
    /// See [`VolumeDirectories::checkpointed_through`].
    checkpointed: u64,
}

/// The reconciliation state of one disk.
#[derive(Debug)]
struct DiskState {
    /// The desired state that was last applied. Its lock is held during any work on the disk.
    done: Mutex<Option<Arc<VolumeGenerations>>>,
    /// Serializes waiters, because each would block a thread on an unresponsive disk.
    queue: Arc<Semaphore>,
}

impl Default for DiskState {
    fn default() -> Self {
        Self { done: Mutex::default(), queue: Arc::new(Semaphore::new(1)) }
    }
}

/// The in-memory volume list.
#[derive(Debug, Default)]
struct VolumeList {
    existing: VolumeMap,
    /// Whether the file has been read.
    is_open: bool,
    /// Whether the file is current. Writing may fail on a full disk.
    is_written: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl VolumeDirectories {
    pub fn new(work_dir: &Path) -> Self {
        let (desired, disks, volume_list) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self {
            work_dir: work_dir.to_owned(),
            desired,
            disks,
            volume_list,
            admissions: Mutex::default(),
            records: watch::Sender::new(Records::new()),
            new_copies: Notify::new(),
            checkpointed: u64::MAX,
        }
    }

    /// Sets the last directive in the recovered checkpoint. If the checkpoint was lost or replaced by an older
    /// copy, it lacks the volumes created since, and their absence must not be taken for a DESTROY.
    #[must_use]
    pub fn checkpointed_through(self, directive: u64) -> Self {
        Self { checkpointed: directive, ..self }
    }

    /// Sets the users of the running containers, and closes the volumes in the work directory to all others. Another disk may
    /// be unresponsive, and is closed when it is reconciled.
    #[must_use]
    pub fn closed_except(self, running: Admissions) -> Self {
        *lock(&self.admissions) = running;
        let own = DiskSource::Shared(PathBuf::new());
        if own.volumes(&self.work_dir).exists()
            && let Err(error) = self.open(&own)
        {
            tracing::warn!(%error, "cannot close the volumes to other users");
        }
        self
    }

    /// Returns the path of the record of the uploaded files that a volume has received.
    pub fn merge_record(&self, volume: &Volume) -> PathBuf {
        super::merge::record_path(&self.work_dir, volume)
    }

    /// Returns whether [`Self::want`] has named a volume. Until then, data in its directory would be set aside.
    pub fn is_desired(&self, volume: &Volume) -> bool {
        lock(&self.desired).as_ref().is_some_and(|all| all.contains_key(volume))
    }

    /// Returns whether a volume is desired, or destroyed and not deleted yet.
    pub(crate) fn is_tracked(&self, volume: &Volume) -> bool {
        let is_desired = lock(&self.desired).as_ref().is_none_or(|all| all.contains_key(volume));
        is_desired || lock(&self.volume_list).existing.contains_key(volume)
    }

    /// Returns the oldest volume whose directory has not been created yet, with the directive that created it.
    pub fn first_missing(&self) -> Option<(u64, Volume)> {
        let desired = lock(&self.desired).clone()?;
        let volume_list = lock(&self.volume_list);
        let missing = desired.iter().filter(|(volume, since)| {
            **since != 0
                && volume_list
                    .existing
                    .get(volume)
                    .is_none_or(|tracked_volume| tracked_volume.since != **since)
        });
        missing.min_by_key(|(_, since)| **since).map(|(volume, since)| (*since, volume.clone()))
    }

    /// Waits for the pending changes on a disk, and retries those that failed.
    pub async fn synchronize(self: Arc<Self>, disk: DiskSource) {
        let queue = Arc::clone(&self.state_of(&disk).queue);
        run_queued(queue, move || self.reconcile(&disk)).await;
    }

    /// Lets a container's user reach a volume's directory, unless a mount does that.
    pub(crate) fn admit(&self, volume: &Path, spec: &Spec) -> io::Result<()> {
        let Some(user) = spec.other_user().filter(|_| spec.uses_host_mounts()) else {
            return Ok(());
        };
        let parents = lock(&self.admissions).add_volume(volume, user);
        parents.into_iter().try_for_each(|parent| private_directory::admit(parent, user))
    }

    fn open(&self, source: &DiskSource) -> io::Result<Disk> {
        let (disk, path) = (Disk::open(source, &self.work_dir)?, source.volumes(&self.work_dir));
        disk.close(|relative| lock(&self.admissions).users_of(&path.join(relative)))?;
        Ok(disk)
    }

    /// Sets the desired volumes and reconciles in the background. The data of an earlier volume with the same name is
    /// deleted, unless the generation is unknown (0). Failures are logged and retried on the next call.
    pub fn want(self: &Arc<Self>, desired: VolumeGenerations) {
        self.set_desired(desired);
        let this = Arc::clone(self);
        // If no thread can be started, the first container that needs a volume reconciles.
        let _ = std::thread::Builder::new().spawn(move || {
            for disk in this.disks() {
                let this = Arc::clone(&this);
                let _ = std::thread::Builder::new().spawn(move || this.reconcile(&disk));
            }
        });
    }

    fn set_desired(&self, desired: VolumeGenerations) {
        self.load_list(&desired);
        *lock(&self.desired) = Some(Arc::new(desired));
    }

    /// Waits until a volume exists or has failed, without blocking users of other disks.
    pub(crate) async fn reach(self: Arc<Self>, volume: Volume) {
        let queue = Arc::clone(&self.state_of(&volume.disk).queue);
        run_queued(queue, move || self.find(&volume).is_ok()).await;
    }

    /// Opens a volume's directory for a container. It contains no data of an earlier generation.
    pub fn find(&self, volume: &Volume) -> io::Result<(PathBuf, File)> {
        // A framework can be offered a restored volume as soon as it is created.
        let is_in = |part: &str| self.any_arrival(part, volume, Path::exists);
        let is_awaited = is_in("data");
        self.reconcile(&volume.disk);
        self.check_present(volume)?;
        let (path, directory) = self.find_unguarded(volume)?;
        if is_awaited && (is_in(INCOMPLETE) || fs::read_dir(&path)?.next().is_none()) {
            return Err(io::Error::other("the volume's data is being restored"));
        }
        self.check_data(volume).map(|()| (path, directory))
    }

    /// Like [`Self::find`], also for an empty or missing volume whose data is about to be installed.
    pub fn find_unguarded(&self, volume: &Volume) -> io::Result<(PathBuf, File)> {
        self.reconcile(&volume.disk);
        let work = self.state_of(&volume.disk);
        let _done = lock(&work.done);
        let since = lock(&self.desired).as_ref().and_then(|desired| desired.get(volume).copied());
        let opened = if let Some(since) = since {
            let mut existing = self.existing(&volume.disk);
            let opened = self.open_or_create(volume, since, &mut existing)?;
            self.record(&volume.disk, existing);
            opened
        } else {
            // A volume that the master has not reported yet is not tracked, so that it is not deleted.
            self.open_or_create(volume, 0, &mut VolumeMap::new())?
        };
        Ok((volume.directory(&self.work_dir), opened))
    }

    /// Applies the desired state to a disk, unless it has been applied.
    fn reconcile(&self, disk: &DiskSource) {
        let work = self.state_of(disk);
        let mut done = lock(&work.done);
        let Some(desired) = lock(&self.desired).clone() else { return };
        if done.as_ref().is_some_and(|done| Arc::ptr_eq(done, &desired)) {
            return;
        }
        let is_current = |volume: &Volume, tracked_volume: &TrackedVolume| {
            desired.get(volume).is_some_and(|since| [0, tracked_volume.since].contains(since))
        };
        let mut existing = self.existing(disk);
        if disk.volumes(&self.work_dir).exists() {
            // A previous agent may have left it accessible. On failure, the steps below fail too and report the cause.
            let _ = self.open(disk);
        }
        let mut is_done = true;
        existing.retain(|volume, tracked_volume| {
            let stays = is_current(volume, tracked_volume) || !self.discard(volume, tracked_volume);
            is_done &= !stays || is_current(volume, tracked_volume);
            stays
        });
        for (volume, since) in desired.iter().filter(|(volume, _)| volume.disk == *disk) {
            if existing.get(volume).is_some_and(|tracked_volume| is_current(volume, tracked_volume))
            {
                continue;
            }
            if let Err(error) = self.open_or_create(volume, *since, &mut existing) {
                tracing::error!(?volume, %error, "cannot prepare persistent volume");
                is_done = false;
            }
        }
        self.record(disk, existing);
        self.load_records(desired.keys().filter(|volume| volume.disk == *disk));
        // After a failure, the next container with a volume on this disk retries.
        *done = is_done.then_some(desired);
    }

    fn state_of(&self, disk: &DiskSource) -> Arc<DiskState> {
        Arc::clone(lock(&self.disks).entry(disk.clone()).or_default())
    }

    /// Returns all disks with existing or desired volumes.
    fn disks(&self) -> BTreeSet<DiskSource> {
        let desired = lock(&self.desired).clone().unwrap_or_default();
        let volume_list = lock(&self.volume_list);
        let volumes = volume_list.existing.keys().chain(desired.keys());
        volumes.map(|volume| volume.disk.clone()).collect()
    }

    /// Loads the volume list, before the first change.
    fn load_list(&self, desired: &VolumeGenerations) {
        let mut volume_list = lock(&self.volume_list);
        if volume_list.is_open {
            return;
        }
        let read = read(&self.work_dir);
        let has_file = read.is_some();
        // Without a list, the desired volumes count as existing, on unknown disks.
        let untracked =
            |(volume, since): (&Volume, &u64)| (volume.clone(), TrackedVolume::new(*since));
        volume_list.existing = read.unwrap_or_else(|| desired.iter().map(untracked).collect());
        let tracked = volume_list.existing.len();
        volume_list.existing.retain(|volume, tracked_volume| {
            let is_desired =
                desired.get(volume).is_some_and(|since| [0, tracked_volume.since].contains(since));
            let is_covered = is_desired || tracked_volume.since.max(1) <= self.checkpointed;
            if !is_covered {
                tracing::warn!(
                    ?volume,
                    "persistent volume is not in the checkpoint; keeping its data"
                );
            }
            is_covered
        });
        volume_list.is_written = (has_file && volume_list.existing.len() == tracked)
            || self.persist(&volume_list.existing);
        volume_list.is_open = true;
    }

    /// Returns the existing volumes of a disk.
    fn existing(&self, disk: &DiskSource) -> VolumeMap {
        let volume_list = lock(&self.volume_list);
        let existing = volume_list.existing.iter().filter(|(volume, _)| volume.disk == *disk);
        existing.map(|(volume, tracked_volume)| (volume.clone(), tracked_volume.clone())).collect()
    }

    /// Records the existing volumes of a disk.
    fn record(&self, disk: &DiskSource, now: VolumeMap) {
        let mut volume_list = lock(&self.volume_list);
        let mut existing = volume_list.existing.clone();
        existing.retain(|volume, _| volume.disk != *disk);
        existing.extend(now);
        if !volume_list.is_written || volume_list.existing != existing {
            volume_list.is_written = self.persist(&existing);
            volume_list.existing = existing;
        }
    }

    /// Opens a volume, and creates it if it is missing.
    fn open_or_create(
        &self,
        volume: &Volume,
        since: u64,
        existing: &mut VolumeMap,
    ) -> io::Result<File> {
        if since == 0 && root_volumes::contains(&self.work_dir, volume)? {
            existing.insert(volume.clone(), TrackedVolume::new(since));
            return root_volumes::open(&volume.directory(&self.work_dir));
        }
        let disk = self.open(&volume.disk)?;
        let directory = disk.path_of(volume);
        let tracked_volume = existing
            .get(volume)
            .filter(|tracked_volume| [0, tracked_volume.since].contains(&since));
        match tracked_volume.map(|tracked_volume| &tracked_volume.disk) {
            Some(Some(id)) if *id != disk.id && !self.may_change_disk(volume, &directory) => {
                let why = "the volume's disk is not mounted, or a different disk is mounted there";
                return Err(io::Error::other(why));
            }
            Some(Some(id)) if *id != disk.id && !self.is_expected(volume) => {
                self.mark_chosen(volume)?;
            }
            Some(None) if !volume.disk.is_work_dirs() && !directory.exists() => {
                let directory = volume.directory(&self.work_dir);
                let why = "is missing: its disk is not mounted, or an older agent stored the volume in the disk's root";
                return Err(io::Error::other(format!("{} {why}", directory.display())));
            }
            // The list with the older generation was lost because the disk was full.
            Some(None)
                if generation_of(&directory).is_some_and(|generation_of| generation_of < since) =>
            {
                self.remove_record(volume)?;
                disk.move_to_trash(&directory)?;
            }
            None if since != 0 && !is_anonymous(&volume.id) => {
                self.remove_record(volume)?;
                disk.set_aside(volume)?;
            }
            _ => {}
        }
        let since = tracked_volume.map_or(since, |tracked_volume| tracked_volume.since);
        let has_existed =
            tracked_volume.is_some_and(|tracked_volume| tracked_volume.disk.is_some());
        if !directory.exists() && (has_existed || self.is_expected(volume)) {
            self.mark(volume, since)?;
        }
        disk.create(volume)?;
        let opened = File::open(&directory)?;
        if since != 0 {
            // Some filesystems have no extended attributes.
            let _ = fsetxattr(&opened, GENERATION_XATTR, &since.to_le_bytes(), XattrFlags::CREATE);
        }
        existing.insert(volume.clone(), TrackedVolume { since, disk: Some(disk.id) });
        Ok(opened)
    }

    /// Deletes a volume, and returns whether that succeeded. It fails while the disk is not mounted.
    fn discard(&self, volume: &Volume, tracked_volume: &TrackedVolume) -> bool {
        let discard = || {
            if root_volumes::contains(&self.work_dir, volume)? {
                let root = volume.directory(&self.work_dir);
                return root_volumes::destroy(&self.work_dir, volume, &root);
            }
            let disk = self.open(&volume.disk)?;
            if tracked_volume.disk.as_ref().is_some_and(|id| *id != disk.id) {
                return Err(io::Error::other("the volume's disk is not mounted"));
            }
            self.destroy(&disk, volume, tracked_volume.since)?;
            self.remove_record(volume)
        };
        let discarded = discard().and_then(|()| self.unmark(volume, tracked_volume.since));
        if let Err(error) = &discarded {
            tracing::warn!(?volume, %error, "cannot delete destroyed volume yet");
        }
        discarded.is_ok()
    }

    /// Persists the list, and returns whether that succeeded.
    fn persist(&self, existing: &VolumeMap) -> bool {
        let text = serde_json::to_vec(&existing.iter().collect::<Vec<_>>());
        let text = text.map_err(io::Error::other);
        let stored = text.and_then(|text| write_durably(&self.work_dir.join(FILE), &text));
        if let Err(error) = &stored {
            tracing::error!(%error, "cannot persist the volume list");
            // With the stale list, the next agent would treat unlisted volumes as new and empty them.
            if let Err(error) = forget(&self.work_dir) {
                tracing::error!(%error, "cannot remove the previous volume list");
            }
        }
        stored.is_ok()
    }
}

/// Returns the generation recorded on a volume's directory.
fn generation_of(directory: &Path) -> Option<u64> {
    let mut bytes = [0; 8];
    getxattr(directory, GENERATION_XATTR, &mut bytes[..]).ok().map(|_| u64::from_le_bytes(bytes))
}

/// Deletes the volume list. The volumes are unchanged.
pub fn forget(work_dir: &Path) -> io::Result<()> {
    match fs::remove_file(work_dir.join(FILE)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn read(work_dir: &Path) -> Option<VolumeMap> {
    let read = || -> io::Result<Vec<(Volume, TrackedVolume)>> {
        Ok(serde_json::from_slice(&fs::read(work_dir.join(FILE))?)?)
    };
    match read() {
        Ok(tracked_volume) => Some(tracked_volume.into_iter().collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(%error, "cannot read the volume list; leaving volumes unchanged");
            None
        }
    }
}

/// Replaces a file durably, and keeps the old one's space for the next write, when the disk may be full.
fn write_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    durable_file::replace_with_spare(path, &path.with_extension("new"), content)
}
