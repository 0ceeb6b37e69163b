//! Creates and deletes persistent volume directories, safely across crashes.
//!
//! A file next to the checkpoint records each volume's generation and disk. The directories are reconciled with the
//! desired state before a container gets a volume, and after a restart. The event loop never waits for this, because a
//! disk may be unresponsive.

mod disk;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_model::volume::{DiskSource, Volume, VolumeGenerations};
use agent_sys::disk_queue::in_turn;
use agent_sys::file::{Durability, write_file};
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use rustix::fs::{XattrFlags, fsetxattr, getxattr};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use self::disk::Disk;
pub use self::disk::clear_trash;
use super::root_volumes;
use super::volume_paths::{DiskPath, VolumePath};

/// The file, in the work directory.
const FILE: &str = "meta/volumes";
/// An extended attribute of each volume's directory, which only root can change (xattr(7)).
const BEGAN: &str = "trusted.mesolith.began";

/// One volume that is there.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredVolume")]
struct TrackedVolume {
    since: u64,
    /// The id of its disk; older agents did not know it.
    disk: Option<String>,
}

/// What stands in the file; older agents wrote the number alone.
#[derive(Deserialize)]
#[serde(untagged)]
enum StoredVolume {
    Old(u64),
    New { since: u64, disk: Option<String> },
}

impl From<StoredVolume> for TrackedVolume {
    fn from(written: StoredVolume) -> Self {
        match written {
            StoredVolume::Old(since) => Self { since, disk: None },
            StoredVolume::New { since, disk } => Self { since, disk },
        }
    }
}

type There = BTreeMap<Volume, TrackedVolume>;

/// See the module. A disk that does not answer is in nobody's way but those who need it.
#[derive(Debug)]
pub struct VolumeDirectories {
    work_dir: PathBuf,
    /// Unset until the agent knows it.
    wanted: Mutex<Option<Arc<VolumeGenerations>>>,
    disks: Mutex<BTreeMap<DiskSource, Arc<Work>>>,
    books: Mutex<Books>,
    /// See [`VolumeDirectories::close`].
    is_closed: AtomicBool,
    /// See [`VolumeDirectories::checkpointed_through`].
    checkpointed: u64,
}

/// What goes on on one disk.
#[derive(Debug)]
struct Work {
    /// What was wanted when that was brought about. Whoever works there holds the lock.
    done: Mutex<Option<Arc<VolumeGenerations>>>,
    /// Who wants to know whether it answers goes one after the other: each takes a thread.
    turn: Arc<Semaphore>,
}

impl Default for Work {
    fn default() -> Self {
        Self { done: Mutex::default(), turn: Arc::new(Semaphore::new(1)) }
    }
}

/// What there is, as this agent knows it.
#[derive(Debug, Default)]
struct Books {
    there: There,
    /// Whether the file was read.
    is_open: bool,
    /// Whether it says the same: its disk may not take it.
    is_written: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl VolumeDirectories {
    pub fn new(work_dir: &Path) -> Self {
        let (wanted, disks, books) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self {
            work_dir: work_dir.to_owned(),
            wanted,
            disks,
            books,
            is_closed: AtomicBool::new(false),
            checkpointed: u64::MAX,
        }
    }

    /// Sets the last directive in the recovered checkpoint. If the checkpoint was lost or replaced by an older
    /// copy, it lacks the volumes created since, and their absence must not be taken for a DESTROY.
    #[must_use]
    pub fn checkpointed_through(self, directive: u64) -> Self {
        Self { checkpointed: directive, ..self }
    }

    /// Returns the oldest volume whose directory has not been created yet, with the directive that created it.
    pub fn first_missing(&self) -> Option<(u64, Volume)> {
        let wanted = lock(&self.wanted).clone()?;
        let books = lock(&self.books);
        let missing = wanted.iter().filter(|(volume, since)| {
            **since != 0 && books.there.get(volume).is_none_or(|known| known.since != **since)
        });
        missing.min_by_key(|(_, since)| **since).map(|(volume, since)| (*since, volume.clone()))
    }

    /// Waits for the pending changes on a disk, and retries those that failed.
    pub async fn synchronize(self: Arc<Self>, disk: DiskSource) {
        let turn = Arc::clone(&self.work_on(&disk).turn);
        in_turn(turn, move || self.bring_about(&disk)).await;
    }

    /// Containers have their volumes mounted, and need no way to them: nobody but the agent is to pass its directory on other
    /// disks. What hides a disk from a container is gone when that is mounted anew.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    fn open(&self, source: &DiskSource) -> io::Result<Disk> {
        let disk = Disk::open(source, &self.work_dir)?;
        if !source.is_work_dirs() {
            disk.set_closed(self.is_closed.load(Ordering::Relaxed))?;
        }
        Ok(disk)
    }

    /// Has there be these volumes and no others, soon. What one of the same name has held before is gone, unless it is older
    /// than what is known of it (0). What cannot be done is told in the log, and tried again the next time.
    pub fn want(self: &Arc<Self>, wanted: VolumeGenerations) {
        self.note_wanted(wanted);
        let this = Arc::clone(self);
        // Without a thread for it, the first container that needs a volume does it.
        let _ = std::thread::Builder::new().spawn(move || {
            for disk in this.disks() {
                let this = Arc::clone(&this);
                let _ = std::thread::Builder::new().spawn(move || this.bring_about(&disk));
            }
        });
    }

    fn note_wanted(&self, wanted: VolumeGenerations) {
        self.open_books(&wanted);
        *lock(&self.wanted) = Some(Arc::new(wanted));
    }

    /// Waits until a volume is there, or cannot be had. Nobody else has to wait for a disk that does not answer.
    pub(crate) async fn reach(self: Arc<Self>, volume: Volume) {
        let turn = Arc::clone(&self.work_on(&volume.disk).turn);
        in_turn(turn, move || self.find(&volume).is_ok()).await;
    }

    /// The directory of a volume, for somebody who is to have it. It holds nothing of an earlier one.
    pub fn find(&self, volume: &Volume) -> io::Result<(PathBuf, File)> {
        self.bring_about(&volume.disk);
        let work = self.work_on(&volume.disk);
        let _done = lock(&work.done);
        let since = lock(&self.wanted).as_ref().and_then(|wanted| wanted.get(volume).copied());
        let opened = if let Some(since) = since {
            let mut there = self.there(&volume.disk);
            let opened = self.settle(volume, since, &mut there)?;
            self.note(&volume.disk, there);
            opened
        } else {
            // What the master has not spoken of yet is not to go because it does not.
            self.settle(volume, 0, &mut There::new())?
        };
        Ok((volume.directory(&self.work_dir), opened))
    }

    /// Brings about what is wanted on a disk, unless that was done.
    fn bring_about(&self, disk: &DiskSource) {
        let work = self.work_on(disk);
        let mut done = lock(&work.done);
        let Some(wanted) = lock(&self.wanted).clone() else { return };
        if done.as_ref().is_some_and(|done| Arc::ptr_eq(done, &wanted)) {
            return;
        }
        let is_right = |volume: &Volume, known: &TrackedVolume| {
            wanted.get(volume).is_some_and(|since| [0, known.since].contains(since))
        };
        let mut there = self.there(disk);
        if disk.volumes(&self.work_dir).exists() {
            // An earlier agent may have left it open. If this fails, so does all else there, which says why.
            let _ = self.open(disk);
        }
        let mut is_done = true;
        there.retain(|volume, known| {
            let stays = is_right(volume, known) || !self.discard(volume, known);
            is_done &= !stays || is_right(volume, known);
            stays
        });
        for (volume, since) in wanted.iter().filter(|(volume, _)| volume.disk == *disk) {
            if there.get(volume).is_some_and(|known| is_right(volume, known)) {
                continue;
            }
            if let Err(error) = self.settle(volume, *since, &mut there) {
                tracing::error!(?volume, %error, "cannot prepare persistent volume");
                is_done = false;
            }
        }
        self.note(disk, there);
        // The next container with a volume there tries again.
        *done = is_done.then_some(wanted);
    }

    fn work_on(&self, disk: &DiskSource) -> Arc<Work> {
        Arc::clone(lock(&self.disks).entry(disk.clone()).or_default())
    }

    /// All disks that have volumes, or are to have some.
    fn disks(&self) -> BTreeSet<DiskSource> {
        let wanted = lock(&self.wanted).clone().unwrap_or_default();
        let books = lock(&self.books);
        let volumes = books.there.keys().chain(wanted.keys());
        volumes.map(|volume| volume.disk.clone()).collect()
    }

    /// Reads what there is, before anything is changed by it.
    fn open_books(&self, wanted: &VolumeGenerations) {
        let mut books = lock(&self.books);
        if books.is_open {
            return;
        }
        let read = read(&self.work_dir);
        let is_there = read.is_some();
        // An agent that has none knows the volumes of an older one, or of a checkpoint that was given up.
        let of_older = |(volume, since): (&Volume, &u64)| {
            (volume.clone(), TrackedVolume { since: *since, disk: None })
        };
        books.there = read.unwrap_or_else(|| wanted.iter().map(of_older).collect());
        let tracked = books.there.len();
        books.there.retain(|volume, known| {
            let is_wanted =
                wanted.get(volume).is_some_and(|since| [0, known.since].contains(since));
            let is_covered = is_wanted || known.since.max(1) <= self.checkpointed;
            if !is_covered {
                tracing::warn!(
                    ?volume,
                    "persistent volume is not in the checkpoint; keeping its data"
                );
            }
            is_covered
        });
        books.is_written =
            (is_there && books.there.len() == tracked) || self.write_down(&books.there);
        books.is_open = true;
    }

    /// What there is on a disk.
    fn there(&self, disk: &DiskSource) -> There {
        let books = lock(&self.books);
        let there = books.there.iter().filter(|(volume, _)| volume.disk == *disk);
        there.map(|(volume, known)| (volume.clone(), known.clone())).collect()
    }

    /// Notes what there is on a disk now.
    fn note(&self, disk: &DiskSource, now: There) {
        let mut books = lock(&self.books);
        let mut there = books.there.clone();
        there.retain(|volume, _| volume.disk != *disk);
        there.extend(now);
        if !books.is_written || books.there != there {
            books.is_written = self.write_down(&there);
            books.there = there;
        }
    }

    /// Makes a volume, if it is not there, and opens it.
    fn settle(&self, volume: &Volume, since: u64, there: &mut There) -> io::Result<File> {
        if since == 0 && root_volumes::contains(&self.work_dir, volume)? {
            there.insert(volume.clone(), TrackedVolume { since, disk: None });
            return root_volumes::open(&volume.directory(&self.work_dir));
        }
        let disk = self.open(&volume.disk)?;
        let directory = disk.place(volume);
        let known = there.get(volume).filter(|known| [0, known.since].contains(&since));
        match known.map(|known| &known.disk) {
            Some(Some(id)) if *id != disk.id => {
                let why = "the volume's disk is not mounted, or a different disk is mounted there";
                return Err(io::Error::other(why));
            }
            Some(None) if !volume.disk.is_work_dirs() && !directory.exists() => {
                let directory = volume.directory(&self.work_dir);
                let why = "is missing: its disk is not mounted, or an older agent stored the volume in the disk's root";
                return Err(io::Error::other(format!("{} {why}", directory.display())));
            }
            // The file that knew better was lost to a full disk.
            Some(None) if began(&directory).is_some_and(|began| began < since) => {
                disk.take_away(&directory)?;
            }
            None if since != 0 => disk.set_aside(volume)?,
            _ => {}
        }
        let since = known.map_or(since, |known| known.since);
        fs::create_dir_all(&directory)?;
        let opened = File::open(&directory)?;
        if since != 0 {
            // Not every file system takes it.
            let _ = fsetxattr(&opened, BEGAN, &since.to_le_bytes(), XattrFlags::CREATE);
        }
        there.insert(volume.clone(), TrackedVolume { since, disk: Some(disk.id) });
        Ok(opened)
    }

    /// Whether nothing is left of a volume. One whose disk is not there has to wait for that.
    fn discard(&self, volume: &Volume, known: &TrackedVolume) -> bool {
        let discard = || {
            if root_volumes::contains(&self.work_dir, volume)? {
                let root = volume.directory(&self.work_dir);
                return root_volumes::destroy(&self.work_dir, volume, &root);
            }
            let disk = self.open(&volume.disk)?;
            if known.disk.as_ref().is_some_and(|id| *id != disk.id) {
                return Err(io::Error::other("the volume's disk is not mounted"));
            }
            disk.take_away(&disk.place(volume))
        };
        let discarded = discard();
        if let Err(error) = &discarded {
            tracing::warn!(?volume, %error, "cannot delete destroyed volume yet");
        }
        discarded.is_ok()
    }

    /// Whether the next agent will know this.
    fn write_down(&self, there: &There) -> bool {
        let text = serde_json::to_vec(&there.iter().collect::<Vec<_>>());
        let text = text.map_err(io::Error::other);
        let written = text.and_then(|text| write_durably(&self.work_dir.join(FILE), &text));
        if let Err(error) = &written {
            tracing::error!(%error, "cannot persist the volume list");
            // The next agent would take those for new that the older file does not know, and empty them.
            if let Err(error) = forget(&self.work_dir) {
                tracing::error!(%error, "cannot remove the previous volume list");
            }
        }
        written.is_ok()
    }
}

/// The directive with which the volume in a directory began, if that says it.
fn began(directory: &Path) -> Option<u64> {
    let mut bytes = [0; 8];
    getxattr(directory, BEGAN, &mut bytes[..]).ok().map(|_| u64::from_le_bytes(bytes))
}

/// Forgets what is there: it stays as it is.
pub fn forget(work_dir: &Path) -> io::Result<()> {
    match fs::remove_file(work_dir.join(FILE)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn read(work_dir: &Path) -> Option<There> {
    let read = || -> io::Result<Vec<(Volume, TrackedVolume)>> {
        Ok(serde_json::from_slice(&fs::read(work_dir.join(FILE))?)?)
    };
    match read() {
        Ok(known) => Some(known.into_iter().collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(%error, "cannot read the volume list; leaving volumes unchanged");
            None
        }
    }
}

/// Writes a file in the place of another one, whose room is kept for the next time: the disk may be full by then.
fn write_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    let draft = path.with_extension("new");
    write_file(&draft, content, Durability::Durable)?;
    let exchange = RenameFlags::RENAME_EXCHANGE;
    if renameat2(AT_FDCWD, &draft, AT_FDCWD, path, exchange).is_err() {
        // There was none, or the file system cannot do that.
        fs::rename(&draft, path)?;
        let _ = write_file(&draft, content, Durability::Volatile);
    }
    File::open(path.parent().unwrap_or(path))?.sync_all()
}
