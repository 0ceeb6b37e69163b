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
use redb::{BackendError, Database, Error, StorageBackend};

/// A file may use at most this fraction of its disk.
const DISK_SHARE: u64 = 4;
/// redb rejects a file whose length is not a multiple of this.
const PAGE_BYTES: u64 = 4096;
/// Space is allocated in steps of this size.
const STEP_BYTES: u64 = 1 << 20;
/// What `st_blocks` counts (stat(2)).
const SECTOR_BYTES: u64 = 512;

/// redb's page cache. The log is read only at startup.
const CACHE_BYTES: usize = 1 << 20;

/// A preallocated file. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Storage(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    file: File,
    /// The length that redb sees. Truncating the file would release space that a task could take at once.
    used: AtomicU64,
    /// The length of the prefix that is known to be allocated.
    allocated: AtomicU64,
    /// See [`Storage::max_bytes`].
    max: AtomicU64,
}

impl Drop for Inner {
    fn drop(&mut self) {
        // redb does not close a backend that it failed to open, and a forked child would keep the lock.
        let _ = self.file.unlock();
    }
}

impl Storage {
    fn new(file: File, used: u64) -> Self {
        let [used, allocated, max] = [used, 0, 0].map(AtomicU64::new);
        Self(Arc::new(Inner { file, used, allocated, max }))
    }

    /// Opens and locks an existing file.
    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        let file = File::options().read(true).write(true).open(path)?;
        // redb requires whole pages.
        let length = file.metadata()?.len();
        let storage = Self::new(file, length - length % PAGE_BYTES);
        storage.lock()?;
        Ok(storage)
    }

    /// Opens or creates a file that only holds space.
    pub(super) fn spare(path: &Path) -> io::Result<Self> {
        let mut options = File::options();
        let file = options.read(true).write(true).create(true).truncate(false).mode(0o600);
        Ok(Self::new(file.open(path)?, 0))
    }

    /// Opens or creates the database in this file.
    pub(super) fn database(&self) -> Result<Database, Error> {
        Ok(Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(self.clone())?)
    }

    fn lock(&self) -> Result<(), Error> {
        match self.0.file.try_lock() {
            Err(TryLockError::WouldBlock) => Err(Error::DatabaseAlreadyOpen),
            // Not every filesystem supports locks.
            Err(TryLockError::Error(_)) | Ok(()) => Ok(()),
        }
    }

    /// Locks a spare file and discards its content.
    pub(super) fn clear(&self) -> Result<(), Error> {
        self.0.used.store(0, Ordering::Relaxed);
        self.lock()
    }

    /// Returns the file's size limit, based on the disk's size at the last reservation.
    pub(super) fn max_bytes(&self) -> u64 {
        self.0.max.load(Ordering::Relaxed)
    }

    /// Allocates `bytes`. Returns false if the disk is full or the file would exceed its limit.
    pub(super) fn reserve(&self, bytes: u64) -> bool {
        let Inner { file, allocated, max, .. } = &*self.0;
        if bytes > allocated.load(Ordering::Relaxed).min(self.max_bytes()) {
            let size = fstatvfs(file).map_or(0, |disk| disk.blocks() * disk.fragment_size());
            max.store(size / DISK_SHARE, Ordering::Relaxed);
        }
        // Allocate in steps, since each task needs little and allocation is slow.
        bytes <= self.max_bytes() && self.allocate(bytes.next_multiple_of(STEP_BYTES)).is_ok()
    }

    /// Allocates the first `bytes` of the file.
    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let Inner { file, allocated, .. } = &*self.0;
        let before = allocated.load(Ordering::Relaxed);
        if bytes <= before {
            return Ok(());
        }
        // A failing `fallocate` would first consume all remaining space.
        let disk = fstatvfs(file)?;
        let missing = bytes.saturating_sub(file.metadata()?.blocks() * SECTOR_BYTES);
        if missing > disk.blocks_free() * disk.fragment_size() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let beyond_end = FallocateFlags::FALLOC_FL_KEEP_SIZE;
        let [from, more] = [before, bytes - before].map(|it| i64::try_from(it).unwrap_or(i64::MAX));
        match fallocate(file, beyond_end, from, more) {
            // Without `fallocate` support, continue without the guarantee.
            Ok(()) | Err(Errno::EOPNOTSUPP) => drop(allocated.fetch_max(bytes, Ordering::Relaxed)),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Turns a closed file into a spare with space for `bytes`. A much larger allocation is released.
    pub(super) fn retire(&self, bytes: u64) -> io::Result<()> {
        let Inner { file, used, allocated, .. } = &*self.0;
        used.store(0, Ordering::Relaxed);
        if allocated.load(Ordering::Relaxed) > 2 * bytes {
            file.set_len(bytes.next_multiple_of(PAGE_BYTES))?;
            allocated.store(0, Ordering::Relaxed);
        }
        self.allocate(bytes)
    }

    /// Reads the used part of the file.
    pub(super) fn read_all(&self) -> io::Result<Vec<u8>> {
        let mut all = vec![0; self.0.used.load(Ordering::Relaxed) as usize];
        self.read(0, &mut all)?;
        Ok(all)
    }
}

impl StorageBackend for Storage {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.used.load(Ordering::Relaxed))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.file.read_exact_at(out, offset)?)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        if length > self.0.file.metadata()?.len() {
            // Otherwise the file would have holes that cannot be filled on a full disk.
            self.allocate(length)?;
            self.0.file.set_len(length)?;
        }
        self.0.used.store(length, Ordering::Relaxed);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.file.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.file.write_all_at(data, offset)?)
    }

    fn close(&self) -> Result<(), BackendError> {
        // A forked child would keep the lock.
        Ok(self.0.file.unlock()?)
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
    fn truncation_keeps_the_allocated_space() {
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
    fn partially_used_file_is_reopened() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("agent.redb");
        make(&path, &[]).expect("created");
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
