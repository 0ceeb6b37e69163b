//! Tracks the volumes imported from Mesos that occupy the root of a MOUNT disk.
//!
//! The agent stores nothing of its own on such a disk until the volume is destroyed.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use agent_model::volume::{DiskSource, Volume};
use agent_sys::mount_id::mount_of;
use agent_sys::remove::clear;
use durable_file::Writer;

const FILE: &str = "meta/root-volumes";

/// Replaces the list of root volumes atomically.
pub fn record(work_dir: &Path, volumes: &[Volume]) -> io::Result<()> {
    Writer::durable().replace(&work_dir.join(FILE), &serde_json::to_vec(volumes)?)
}

/// Opens the root of a MOUNT disk. Fails if nothing is mounted there.
pub fn open(root: &Path) -> io::Result<File> {
    if root.is_dir() {
        let opened = File::open(root)?;
        if mount_of(&opened)? != mount_of(File::open(root.join(".."))?)? {
            return Ok(opened);
        }
    }
    Err(io::Error::other(format!("no disk is mounted at {}", root.display())))
}

/// Returns the volume that occupies a disk's root.
pub(super) fn occupant(work_dir: &Path, disk: &DiskSource) -> io::Result<Option<Volume>> {
    match disk {
        DiskSource::Shared(_) => Ok(None),
        DiskSource::Whole(_) => Ok(list(work_dir)?.into_iter().find(|it| it.disk == *disk)),
    }
}

/// Returns whether this volume occupies its disk's root.
pub(super) fn contains(work_dir: &Path, volume: &Volume) -> io::Result<bool> {
    Ok(occupant(work_dir, &volume.disk)?.as_ref() == Some(volume))
}

/// Deletes a destroyed volume's data, and then releases its disk.
pub(super) fn destroy(work_dir: &Path, volume: &Volume, root: &Path) -> io::Result<()> {
    static UPDATE: Mutex<()> = Mutex::new(());
    let opened = open(root)?;
    clear(root)?;
    opened.sync_all()?;
    let _guard = UPDATE.lock().unwrap_or_else(PoisonError::into_inner);
    let mut volumes = list(work_dir)?;
    volumes.retain(|it| it != volume);
    record(work_dir, &volumes)
}

fn list(work_dir: &Path) -> io::Result<Vec<Volume>> {
    match fs::read(work_dir.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}
