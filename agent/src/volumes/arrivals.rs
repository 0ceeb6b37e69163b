//! The data of a move or a restore until it is installed, and the data that it replaces.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_containers::storage::kept_copies::{MERGES, REPLACED};
use agent_containers::storage::volume_directories::{
    ARRIVAL_ROLES, ARRIVALS, GENERATION_XATTR, INCOMPLETE, check_mounted,
};
use agent_containers::storage::volume_paths::VolumePath;
use agent_model::volume::{DiskSource, Volume};
use agent_sys::file::optional;
use backup::orders;
use backup::program::Watch;
use backup::restic::{Repository, Snapshot};
use task_preparation::kept::Place;
use task_tools::attributes::{self, Attributes};
use tokio::sync::Semaphore;

use super::copy_store::{self, OpenCopy};
use super::host::{HOST_PATHS, Host, RECORDS, SHIFTED_FILES, SPARSE_FILES, component};
use super::kept::{self, CONFLICTS, Departure};
use super::rsync::Pass;
use super::work::Work;
use super::{allocation, changes, rsync, shifts, users};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Limits the restores that extract at a time. Those of a whole cluster would otherwise exhaust one host's CPUs and memory.
static EXTRACTIONS: Semaphore = Semaphore::const_new(2);

/// A directory with one subdirectory for each volume.
pub(super) struct Arrival(pub(super) PathBuf);

impl Arrival {
    pub(super) fn open(host: &Host, name: &str) -> io::Result<Self> {
        check_mounted(&DiskSource::Shared(PathBuf::new()), &host.work_dir)?;
        let directory = host.create(&format!("{ARRIVALS}/{}", component(name)?))?;
        fs::create_dir_all(directory.join("data").join(RECORDS)).map(|()| Self(directory))
    }

    /// Makes the agent mark a volume as lacking its data, if it creates it before the installation.
    pub(super) fn announce(&self, volume: &orders::Volume) -> io::Result<()> {
        let roles = self.0.join(ARRIVAL_ROLES);
        fs::create_dir_all(&roles)?;
        fs::write(roles.join(component(&volume.id)?), &volume.role)
    }

    pub(super) fn volume(&self, id: &str) -> io::Result<PathBuf> {
        Ok(self.0.join("data").join(component(id)?))
    }

    pub(super) fn record(&self, id: &str) -> io::Result<PathBuf> {
        Ok(self.0.join("data").join(RECORDS).join(component(id)?))
    }

    /// Returns the data to install for a volume, which no longer exists once it is installed.
    fn data(&self, host: &Host, id: &str) -> io::Result<PathBuf> {
        kept::pinned(&host.kept, &self.0, id)?.map_or_else(|| self.volume(id), Ok)
    }

    fn is_sealed(&self) -> bool {
        self.0.join("sealed").exists()
    }

    /// Marks the data as complete, once it is durable.
    pub(super) fn seal(&self) -> io::Result<()> {
        durable_file::sync_filesystem(&self.0)?;
        File::create(self.0.join("sealed"))?;
        durable_file::sync_directory(&self.0)
    }

    pub(super) fn unseal(&self) -> io::Result<()> {
        optional(fs::remove_file(self.0.join("sealed")))?;
        durable_file::sync_directory(&self.0)
    }
}

pub(super) fn restore(
    host: &Host,
    (name, volumes): (&str, &[(orders::Volume, String)]),
    (repository, snapshot): (&Repository, &Snapshot),
    work: &Work,
) -> io::Result<()> {
    let arrival = Arrival::open(host, name)?;
    if arrival.is_sealed() {
        return Ok(());
    }
    work.say("waiting for other restores");
    let _permit = work.wait(async { EXTRACTIONS.acquire().await.map_err(io::Error::other) })?;
    work.say("opening the repository");
    // The restic of an earlier agent may still be writing, so each attempt has a directory of its own.
    for entry in fs::read_dir(&arrival.0)? {
        host.discard(&entry?.path());
    }
    let (arrival, repository) = (Arrival::open(host, name)?, host.open(repository)?);
    let extracted = arrival.0.join(uuid::Uuid::new_v4().to_string());
    // The data that it replaces on other disks is retained on this one.
    let existing = volumes.iter().filter_map(|(it, _)| host.find_complete(it).ok());
    let replaced =
        existing.filter(|(it, own)| !host.is_renamed(it, own)).map(|(_, it)| changes::bytes(&it));
    host.check_space(snapshot.bytes.saturating_add(replaced.sum::<io::Result<u64>>()?))?;
    let (mut shown, mut is_probed) = (Instant::now(), false);
    let mut watch = || {
        if shown.elapsed() > PROGRESS_INTERVAL {
            // restic retries an unreachable repository for minutes.
            if !extracted.exists() && !std::mem::replace(&mut is_probed, true) {
                repository.open().or_else(|error| extracted.exists().then_some(()).ok_or(error))?;
            }
            let bytes = changes::bytes(&extracted).unwrap_or(0);
            work.say(format!("extracted {} of {}MB", bytes >> 20, snapshot.bytes >> 20));
            // This shortens the last flush.
            durable_file::sync_filesystem(&arrival.0)?;
            shown = Instant::now();
        }
        work.check().and_then(|()| host.check_space(0))
    };
    extract((&repository, snapshot), &extracted, &mut watch)?;
    for (volume, saved) in volumes {
        let path = extracted.join(RECORDS).join(HOST_PATHS).join(component(saved)?);
        if let (Some(path), None) = (optional(fs::read_to_string(path))?, &volume.host_path) {
            return Err(io::Error::other(format!(
                "the backup is of the host path {path}; first deploy a service that mounts it with `backup: true`"
            )));
        }
        arrival.announce(volume)?;
        let renamed = fs::rename(extracted.join(component(saved)?), arrival.volume(&volume.id)?);
        renamed.map_err(|error| io::Error::other(format!("the backup lacks {saved}: {error}")))?;
        optional(fs::rename(extracted.join(RECORDS).join(saved), arrival.record(&volume.id)?))?;
        let list = |kind: &str| {
            let read = fs::read(extracted.join(RECORDS).join(kind).join(saved));
            optional(read).map(Option::unwrap_or_default)
        };
        let data = arrival.volume(&volume.id)?;
        allocation::fill_holes(&data, &list(SPARSE_FILES)?)?;
        shifts::undo(&data, &list(SHIFTED_FILES)?)?;
    }
    arrival.seal()
}

/// Extracts a snapshot into a new directory, or fails if its files would not get exactly their ACLs and extended attributes.
fn extract(
    (repository, snapshot): (&Repository, &Snapshot),
    target: &Path,
    watch: Watch<'_>,
) -> io::Result<()> {
    let parent = target.parent().unwrap_or(target);
    // restic leaves the ACL that a file inherits.
    Attributes::default().restore(parent)?;
    repository.with_current_id(snapshot, watch, |id, watch| {
        // restic silently drops what the filesystem does not support.
        if !attributes::are_supported(parent)
            && let Some(path) = repository.first_with_attributes(id, &mut *watch)?
        {
            return Err(io::Error::other(format!(
                "{} has an ACL or extended attributes, which the filesystem of {} does not support; enable them there",
                path.display(),
                parent.display()
            )));
        }
        repository.restore(id, target, watch)
    })
}

/// Makes kept copies the data of an arrival. A copy of another project's volume is duplicated, and stays. So is a copy on a PATH
/// or MOUNT disk, unless the volume is known to be on such a disk too.
pub(super) fn reinstate(
    host: &Host,
    name: &str,
    volumes: &[(orders::Volume, String)],
    work: &Work,
) -> io::Result<()> {
    let arrival = Arrival::open(host, name)?;
    if arrival.is_sealed() {
        return Ok(());
    }
    let copies: io::Result<Vec<_>> = volumes.iter().map(|(_, it)| host.kept.open(it)).collect();
    let copies = copies?;
    for ((volume, _), OpenCopy { kept, data, .. }) in volumes.iter().zip(&copies) {
        arrival.announce(volume)?;
        let record = arrival.record(&volume.id)?;
        let former = data.file_name().unwrap_or_default().to_string_lossy();
        // A volume in the work directory must get its data in one rename.
        let is_installable = !host.kept.is_elsewhere(kept)
            || host.volume(volume).is_ok_and(|it| !it.disk.is_work_dirs());
        if is_installable && Place::of(&former) == Place::of(&volume.id) {
            kept::pin(&host.kept, (&arrival.0, &record), &volume.id, kept)?;
            continue;
        }
        host.check_space(changes::bytes(data)?)?;
        work.say("duplicating the kept copy");
        rsync::copy(data, &arrival.volume(&volume.id)?, Pass::FINAL, &mut || work.check())?;
        optional(fs::copy(kept.join(MERGES), record))?;
    }
    arrival.seal()
}

/// Puts the data in place. It continues an attempt that was interrupted at any point.
pub(super) fn install(
    host: &Host,
    name: &str,
    wanted: &[orders::Volume],
    work: &Work,
) -> io::Result<()> {
    let arrival = Arrival::open(host, name)?;
    if !arrival.is_sealed() {
        return Err(io::Error::other(
            "the copied data has disappeared from the agent; run the command again",
        ));
    }
    let former = departures(host, wanted, REPLACED, Some(name))?;
    // A kept copy may be on an unresponsive disk, so the state must not be locked.
    let mut pending = BTreeMap::new();
    for volume in wanted {
        let data = arrival.data(host, &volume.id)?;
        if data.exists() {
            // It is the source's, and may be absent.
            let _ = rustix::fs::removexattr(&data, GENERATION_XATTR);
            pending.insert(volume.id.as_str(), data);
        }
    }
    mark_before_rename(host, wanted)?;
    let volumes = while_unused(host, wanted, |volume, directory| {
        let Some(data) = pending.get(volume.id.as_str()) else { return Ok(()) };
        let record = host.directories.merge_record(volume);
        optional(fs::remove_file(&record))?;
        record.parent().map_or(Ok(()), fs::create_dir_all)?;
        optional(fs::copy(arrival.record(&volume.id)?, record))?;
        if !host.is_renamed(volume, directory) {
            return fs::create_dir_all(arrival.0.join(INCOMPLETE).join(&volume.id));
        }
        set_aside(host, directory, departure(&former, volume)?)?;
        fs::rename(data, directory)
    })?;
    // A PATH or MOUNT disk need not have space for both versions, so its volume is overwritten. So is a host path.
    for (volume, directory) in &volumes {
        let (data, notes) =
            (arrival.data(host, &volume.id)?, arrival.0.join(INCOMPLETE).join(&volume.id));
        if !data.exists() {
            continue;
        }
        if !notes.join("saved").exists() {
            copy_aside(host, (volume, directory), departure(&former, volume)?, work)?;
            File::create(notes.join("saved"))?;
            durable_file::sync_filesystem(&notes)?;
        }
        work.say("copying the data to its disk");
        host.directories.set_lacks_data(volume, true)?;
        agent_sys::remove::clear(directory)?;
        // The disk of a kept copy need not have space for it twice. The rename fails if the volume is on another filesystem.
        let is_elsewhere = host.kept.is_elsewhere(&data);
        if is_elsewhere
            && *directory == volume.directory(&host.work_dir)
            && fs::rename(&data, directory).is_ok()
        {
            durable_file::sync_filesystem(directory)?;
            continue;
        }
        rsync::copy(&data, directory, Pass::FINAL, &mut || work.check())?;
        allocation::fill_holes(directory, &allocation::sparse_files(&data)?)?;
        durable_file::sync_filesystem(directory)?;
        if is_elsewhere {
            copy_store::discard_data(&data)?;
        } else {
            fs::rename(data, notes.join("installed"))?;
        }
        durable_file::sync_filesystem(&notes)?;
    }
    kept::clean_up(&host.kept, &arrival.0);
    volumes.iter().try_for_each(|(volume, _)| host.directories.set_lacks_data(volume, false))
}

pub(super) fn retire(
    host: &Host,
    wanted: &[orders::Volume],
    may_be_newer: bool,
    work: &Work,
) -> io::Result<()> {
    let parent = if may_be_newer { CONFLICTS } else { REPLACED };
    let former = departures(host, wanted, parent, None)?;
    mark_before_rename(host, wanted)?;
    let volumes = while_unused(host, wanted, |volume, directory| {
        if volume.disk.is_work_dirs() {
            set_aside(host, directory, departure(&former, volume)?)
        } else {
            Ok(())
        }
    })?;
    let mut others = volumes.iter().filter(|(it, _)| !it.disk.is_work_dirs());
    others.try_for_each(|(volume, directory)| {
        copy_aside(host, (volume, directory), departure(&former, volume)?, work)?;
        // Its destruction must not keep a second copy.
        host.directories.set_lacks_data(volume, true)
    })
}

/// Marks the volumes in the work directory as lacking their data. That waits for the disk, so the state must not be locked.
fn mark_before_rename(host: &Host, wanted: &[orders::Volume]) -> io::Result<()> {
    let volumes = while_unused(host, wanted, |_, _| Ok(()))?;
    for (volume, _) in volumes.iter().filter(|(it, own)| host.is_renamed(it, own)) {
        host.directories.set_lacks_data(volume, true)?;
    }
    Ok(())
}

/// Changes the directories of volumes durably, if no task uses any of them. Returns the volumes with their directories.
fn while_unused(
    host: &Host,
    wanted: &[orders::Volume],
    change: impl Fn(&Volume, &Path) -> io::Result<()>,
) -> io::Result<Vec<(Volume, PathBuf)>> {
    let volumes = host.find_all(wanted)?;
    {
        // No task is launched while the state is locked.
        let data = host.data.read();
        if let Some((volume, _)) =
            volumes.iter().find(|(it, _)| users::is_used(&data.state, &host.replicas, it))
        {
            return Err(io::Error::new(
                io::ErrorKind::WouldBlock,
                format!("waiting for the tasks that use {} to end", volume.id),
            ));
        }
        volumes.iter().try_for_each(|(volume, directory)| change(volume, directory))?;
    }
    volumes.iter().try_for_each(|(_, directory)| durable_file::sync_parent(directory))?;
    Ok(volumes)
}

/// Describes volumes before they are set aside below `parent`.
fn departures(
    host: &Host,
    wanted: &[orders::Volume],
    parent: &'static str,
    arrival: Option<&str>,
) -> io::Result<BTreeMap<Volume, Departure>> {
    let volumes = while_unused(host, wanted, |_, _| Ok(()))?.into_iter().map(|(it, _)| it);
    volumes.map(|it| Departure::of(host, &it, parent, arrival).map(|own| (it, own))).collect()
}

fn departure<'a>(
    all: &'a BTreeMap<Volume, Departure>,
    volume: &Volume,
) -> io::Result<&'a Departure> {
    all.get(volume).ok_or_else(|| io::Error::new(io::ErrorKind::WouldBlock, "a volume has changed"))
}

/// Retains a copy of a volume on another disk.
fn copy_aside(
    host: &Host,
    (volume, directory): (&Volume, &Path),
    departure: &Departure,
    work: &Work,
) -> io::Result<()> {
    if !departure.keeps(directory)? {
        return Ok(());
    }
    host.check_space(changes::bytes(directory)?)?;
    work.say("retaining the replaced data");
    let kept = departure.create(host)?;
    rsync::copy(directory, &kept.join(&volume.id), Pass::FINAL, &mut || work.check())
        .inspect_err(|_| host.discard(&kept))?;
    durable_file::sync_filesystem(&kept)?;
    departure.record(&kept);
    Ok(())
}

fn set_aside(host: &Host, directory: &Path, departure: &Departure) -> io::Result<()> {
    if !departure.keeps(directory)? {
        return optional(fs::remove_dir(directory)).map(drop);
    }
    let kept = departure.create(host)?;
    departure.record(&kept);
    fs::rename(directory, kept.join(directory.file_name().unwrap_or_default()))?;
    tracing::info!(kept = %kept.display(), "the replaced data of a volume is retained");
    Ok(())
}

/// Deletes the arrivals that no order names.
pub(super) fn keep_only(host: &Host, names: &BTreeSet<&str>) {
    for entry in fs::read_dir(host.path(ARRIVALS)).into_iter().flatten().flatten() {
        let arrival = entry.path();
        if names.contains(&*entry.file_name().to_string_lossy()) {
            continue;
        }
        if !host.directories.needs_roles_of(&arrival) {
            host.discard(&arrival);
            continue;
        }
        // Its data may be what fills the disk. An arrival without data must not remain sealed.
        if Arrival(arrival.clone()).unseal().is_ok() {
            let parts = fs::read_dir(arrival).into_iter().flatten().flatten();
            let others = parts.filter(|it| it.file_name() != ARRIVAL_ROLES);
            others.for_each(|it| host.discard(&it.path()));
        }
    }
}
