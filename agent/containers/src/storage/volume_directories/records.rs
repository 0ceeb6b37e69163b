//! Stores the [record](task_preparation::volume) of each volume on the volume's own disk, so that both revert together.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;

use agent_model::volume::Volume;
use agent_sys::disk_queue::run_queued;
use agent_sys::file::optional;
use task_preparation::volume::{Advance, Record, Reported};
use tokio::sync::watch;

use super::disk::DISK;
use super::{VolumeDirectories, lock};
use crate::storage::root_volumes;
use crate::storage::volume_paths::{DiskPath, VolumePath};

/// The directory, in a disk's `volumes`, that has a record at each volume's place.
const RECORDS: &str = ".records";
/// The file in it to which a record is written first. Work on one disk is serialized.
const DRAFT: &str = "draft";
/// The content of a record's file while its volume [is chosen](Reported::is_chosen).
const CHOSEN: &[u8] = b"chosen";

/// The volumes whose directories exist, with their records.
pub type Records = BTreeMap<Volume, Reported>;

impl VolumeDirectories {
    /// Subscribes to the records.
    pub fn records(&self) -> watch::Receiver<Records> {
        self.records.subscribe()
    }

    /// Executes the scheduler's order, without blocking the users of other disks.
    pub async fn advance(self: Arc<Self>, advance: Advance) {
        let desired = lock(&self.desired).clone().unwrap_or_default();
        let Record { id, role, .. } = &advance.record;
        let volume = desired.keys().find(|it| it.id == *id && it.role == *role).cloned();
        let Some(volume) = volume else { return };
        let queue = Arc::clone(&self.state_of(&volume.disk).queue);
        let write = move || {
            if let Err(error) = self.write_record(&volume, &advance) {
                tracing::warn!(?volume, %error, "cannot write the record of a volume");
            }
        };
        run_queued(queue, write).await;
    }

    /// Fails if the copy of a volume is older than a launch allows.
    pub fn check_generation(
        &self,
        volume: &Volume,
        required: &BTreeMap<String, u64>,
    ) -> io::Result<()> {
        let Some(required) = required.get(&volume.id) else { return Ok(()) };
        self.find_unguarded(volume)?;
        let work = self.state_of(&volume.disk);
        let _done = lock(&work.done);
        let found = self.load_record(volume)?;
        if found.is_chosen || found.generation() >= *required {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "this host has an older copy of the volume: its generation is {}, not {required}",
            found.generation()
        )))
    }

    pub(super) fn write_record(&self, volume: &Volume, advance: &Advance) -> io::Result<()> {
        self.reconcile(&volume.disk);
        let work = self.state_of(&volume.disk);
        let _done = lock(&work.done);
        if !self.is_desired(volume) || !self.is_in_place(volume) {
            return Ok(());
        }
        self.check_data(volume)?;
        if advance.applies_to(self.load_record(volume)?.generation()) {
            self.store(volume, &serde_json::to_vec(&advance.record)?)?;
            self.load_record(volume)?;
        }
        Ok(())
    }

    /// Records that a volume has the files that an operator has imported. They are its newest data, whatever it had before.
    pub fn record_import(&self, volume: &Volume) -> io::Result<()> {
        self.set_lacks_data(volume, false)?;
        let work = self.state_of(&volume.disk);
        let _done = lock(&work.done);
        if self.is_in_place(volume) {
            self.mark_chosen(volume)?;
            self.load_record(volume)?;
        }
        Ok(())
    }

    /// Records that an operator has created a volume's directory on a replaced disk.
    pub(super) fn mark_chosen(&self, volume: &Volume) -> io::Result<()> {
        self.store(volume, CHOSEN)
    }

    fn store(&self, volume: &Volume, content: &[u8]) -> io::Result<()> {
        let (root, path) = (volume.disk.volumes(&self.work_dir), self.record_of(volume));
        let (is_first, parent) = (!path.exists(), path.parent().unwrap_or(&root));
        DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
        let draft = root.join(RECORDS).join(DRAFT);
        durable_file::Writer::durable().draft(&draft).replace(&path, content)?;
        let mut parents = parent.ancestors().take_while(|it| is_first && it.starts_with(&root));
        parents.try_for_each(durable_file::sync_directory)
    }

    /// Reads the records that are not known yet. The caller holds the lock of the volumes' disk.
    pub(super) fn load_records<'a>(&self, volumes: impl Iterator<Item = &'a Volume>) {
        for volume in volumes {
            let is_known = self.records.borrow().contains_key(volume);
            if !is_known && let Err(error) = self.load_record(volume) {
                tracing::warn!(?volume, %error, "cannot read the record of a volume");
            }
        }
    }

    /// Deletes the record of a volume whose data is deleted or set aside.
    pub(super) fn remove_record(&self, volume: &Volume) -> io::Result<()> {
        let path = self.record_of(volume);
        if optional(fs::remove_file(&path))?.is_some() {
            durable_file::sync_parent(&path)?;
        }
        self.records.send_if_modified(|all| all.remove(volume).is_some());
        Ok(())
    }

    /// Reads a volume's record, and publishes it. A corrupt one counts as missing, so that an operator can accept its copy.
    pub(super) fn load_record(&self, volume: &Volume) -> io::Result<Reported> {
        let content = optional(fs::read(self.record_of(volume)))?.unwrap_or_default();
        let found = Reported {
            id: volume.id.clone(),
            role: volume.role.clone(),
            record: serde_json::from_slice(&content).ok(),
            is_chosen: content == CHOSEN,
        };
        // A copy whose data has not arrived reports that when it is mounted.
        if self.is_in_place(volume) && self.check_data(volume).is_ok() {
            self.records.send_if_modified(|all| {
                all.insert(volume.clone(), found.clone()).as_ref() != Some(&found)
            });
        }
        Ok(found)
    }

    /// Returns whether a volume's directory exists on the disk that it was last found on. A disk that is not mounted must not
    /// look like a copy without a record. A volume in a disk's root leaves no place for one.
    fn is_in_place(&self, volume: &Volume) -> bool {
        let known = lock(&self.volume_list).existing.get(volume).and_then(|it| it.disk.clone());
        let present = || fs::read_to_string(volume.disk.volumes(&self.work_dir).join(DISK)).ok();
        root_volumes::contains(&self.work_dir, volume).is_ok_and(|is_root| !is_root)
            && volume.directory(&self.work_dir).exists()
            && (known.is_none() || known == present())
    }

    fn record_of(&self, volume: &Volume) -> PathBuf {
        volume.disk.volumes(&self.work_dir).join(RECORDS).join(volume.place())
    }
}
