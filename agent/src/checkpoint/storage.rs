//! A redb storage backend that preallocates disk space and never releases it, so that the agent survives tasks filling
//! the disk.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::statvfs::fstatvfs;
use redb::{Error, StorageBackend};

/// No file takes more than this part of its disk.
const DISK_SHARE: u64 = 4;
/// Files of other lengths are none to redb.
const PAGE_BYTES: u64 = 4096;
/// Room is taken in steps of this size.
const STEP_BYTES: u64 = 1 << 20;
/// What `st_blocks` counts (stat(2)).
const SECTOR_BYTES: u64 = 512;

/// See the module. Clones are the same file.
#[derive(Debug, Clone)]
pub(super) struct Storage(Arc<Held>);

#[derive(Debug)]
struct Held {
    file: File,
    /// What redb uses of it. To cut off the rest would give room back that a task takes at once.
    used: AtomicU64,
    /// So many bytes from its beginning are on the disk for certain, whatever is written there.
    owned: AtomicU64,
    /// See [`Storage::most_bytes`].
    most: AtomicU64,
}

impl Drop for Held {
    fn drop(&mut self) {
        // redb does not close what it could not open, and whoever was forked meanwhile would keep the lock.
        let _ = self.file.unlock();
    }
}

impl Storage {
    fn new(file: File, used: u64) -> Self {
        let [used, owned, most] = [used, 0, 0].map(AtomicU64::new);
        Self(Arc::new(Held { file, used, owned, most }))
    }

    /// Opens the file that is there, for this process alone.
    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        let file = File::options().read(true).write(true).open(path)?;
        // redb takes nothing that its pages do not fill.
        let length = file.metadata()?.len();
        let storage = Self::new(file, length - length % PAGE_BYTES);
        storage.lock()?;
        Ok(storage)
    }

    /// Opens a file for its room alone, or makes one.
    pub(super) fn spare(path: &Path) -> io::Result<Self> {
        let mut options = File::options();
        let file = options.read(true).write(true).create(true).truncate(false).mode(0o600);
        Ok(Self::new(file.open(path)?, 0))
    }

    fn lock(&self) -> Result<(), Error> {
        match self.0.file.try_lock() {
            Err(TryLockError::WouldBlock) => Err(Error::DatabaseAlreadyOpen),
            // Not every file system knows locks.
            Err(TryLockError::Error(_)) | Ok(()) => Ok(()),
        }
    }

    /// Takes a spare file for this process alone, and what is in it for nothing.
    pub(super) fn clear(&self) -> Result<(), Error> {
        self.0.used.store(0, Ordering::Relaxed);
        self.lock()
    }

    /// The most that the file may take of its disk, as large as that was when it was asked for room the last time.
    pub(super) fn most_bytes(&self) -> u64 {
        self.0.most.load(Ordering::Relaxed)
    }

    /// Whether the file has room on the disk for so many bytes, and does not take much of it with them.
    pub(super) fn make_room(&self, bytes: u64) -> bool {
        let Held { file, owned, most, .. } = &*self.0;
        if bytes > owned.load(Ordering::Relaxed).min(self.most_bytes()) {
            let size = fstatvfs(file).map_or(0, |disk| disk.blocks() * disk.fragment_size());
            most.store(size / DISK_SHARE, Ordering::Relaxed);
        }
        // Each task asks for a little more, and the disk is slow to give any.
        bytes <= self.most_bytes() && self.own(bytes.next_multiple_of(STEP_BYTES)).is_ok()
    }

    /// Takes room on the disk for so many bytes from the file's beginning.
    fn own(&self, bytes: u64) -> io::Result<()> {
        let Held { file, owned, .. } = &*self.0;
        let before = owned.load(Ordering::Relaxed);
        if bytes <= before {
            return Ok(());
        }
        // A disk that has less would give all of it before it says so.
        let disk = fstatvfs(file)?;
        let missing = bytes.saturating_sub(file.metadata()?.blocks() * SECTOR_BYTES);
        if missing > disk.blocks_free() * disk.fragment_size() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let beyond_end = FallocateFlags::FALLOC_FL_KEEP_SIZE;
        let [from, more] = [before, bytes - before].map(|it| i64::try_from(it).unwrap_or(i64::MAX));
        match fallocate(file, beyond_end, from, more) {
            // Not every file system can: there it takes its chances.
            Ok(()) | Err(Errno::EOPNOTSUPP) => drop(owned.fetch_max(bytes, Ordering::Relaxed)),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Has a file that redb has closed be a spare one, with room for so many bytes; much more than that it gives back.
    pub(super) fn retire(&self, bytes: u64) -> io::Result<()> {
        let Held { file, used, owned, .. } = &*self.0;
        used.store(0, Ordering::Relaxed);
        if owned.load(Ordering::Relaxed) > 2 * bytes {
            file.set_len(bytes.next_multiple_of(PAGE_BYTES))?;
            owned.store(0, Ordering::Relaxed);
        }
        self.own(bytes)
    }

    /// All of it.
    pub(super) fn read_all(&self) -> io::Result<Vec<u8>> {
        let mut all = vec![0; self.0.used.load(Ordering::Relaxed) as usize];
        self.read(0, &mut all)?;
        Ok(all)
    }
}

impl StorageBackend for Storage {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.used.load(Ordering::Relaxed))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.file.read_exact_at(out, offset)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        if length > self.0.file.metadata()?.len() {
            // Else it would have holes that nobody can fill.
            self.own(length)?;
            self.0.file.set_len(length)?;
        }
        self.0.used.store(length, Ordering::Relaxed);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.file.write_all_at(data, offset)
    }

    fn close(&self) -> io::Result<()> {
        // Whoever was forked meanwhile would keep it.
        self.0.file.unlock()
    }
}

#[cfg(test)]
mod tests {
    use agent_core::state::event::Event;
    use redb::{ReadableDatabase, ReadableTableMetadata};

    use super::*;
    use crate::checkpoint::files::{EVENTS, make, write};
    use crate::checkpoint::log::Size;
    use crate::checkpoint::verify;

    #[test]
    fn what_redb_cuts_off_stays_on_the_disk() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let storage = Storage::open(file.path()).expect("opened");
        for (length, expected) in [(9, 9), (4, 9), (7, 9), (12, 12)] {
            storage.set_len(length).expect("set");
            let on_disk = file.path().metadata().expect("a file").len();
            assert_eq!((storage.len().expect("known"), on_disk), (length, expected));
        }
    }

    #[test]
    fn a_child_that_has_the_file_open_does_not_keep_it_locked() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let storage = Storage::open(file.path()).expect("opened");
        let _inherited = storage.0.file.try_clone().expect("as a fork does");
        assert!(matches!(Storage::open(file.path()), Err(Error::DatabaseAlreadyOpen)));
        drop(storage);
        Storage::open(file.path()).expect("opened again");
    }

    #[test]
    fn a_file_that_is_used_in_part_is_opened() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("agent.redb");
        make(&path, &[]).expect("made");
        let mut next = 0;
        for term in 0..3 {
            let (database, storage) = verify::open(&path).expect("opened");
            for (events, bytes) in [(40, 1 << 20), (1, 1), (1, 1), (3, 1), (term, 9)] {
                let agent_id = "a".repeat(bytes);
                let event = Event::Welcomed { cluster_id: "c".to_owned(), agent_id, term };
                let compacted = Event::Compacted(Box::default());
                let all = [vec![compacted], vec![event; events as usize]].concat();
                write(&database, &mut next, &all, &Size::default()).expect("written");
            }
            let events = database.begin_read().expect("begun").open_table(EVENTS).expect("opened");
            assert_eq!(events.len().expect("counted"), term + 1);
            drop((events, database));
            let used = storage.len().expect("known");
            assert!(used < path.metadata().expect("a file").len(), "it is used in part");
        }
    }
}
