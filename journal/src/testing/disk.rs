//! A disk with injectable errors and torn writes.

use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use redb::backends::FileBackend;
use redb::{BackendError, Database, DatabaseError, StorageBackend};

use crate::Disk;

/// A disk that counts down its remaining writes and syncs; clones share the count. The last write is torn, and every
/// later operation fails.
#[derive(Clone, Debug)]
pub struct FailingDisk {
    left: Arc<AtomicU64>,
    is_frozen: Arc<AtomicBool>,
    kind: io::ErrorKind,
}

impl FailingDisk {
    /// Creates a disk that fails with `kind` after [`fail_after`](Self::fail_after) is called.
    pub fn new(kind: io::ErrorKind) -> Self {
        Self { left: Arc::new(AtomicU64::new(u64::MAX)), is_frozen: Arc::default(), kind }
    }

    /// Fails after `count` more writes and syncs.
    pub fn fail_after(&self, count: u64) {
        self.left.store(count, Ordering::SeqCst);
    }

    /// Blocks all writes and syncs, like a frozen filesystem.
    pub fn freeze(&self) {
        self.is_frozen.store(true, Ordering::SeqCst);
    }

    /// Stops failing and blocking.
    pub fn heal(&self) {
        self.is_frozen.store(false, Ordering::SeqCst);
        self.left.store(u64::MAX, Ordering::SeqCst);
    }

    /// Counts one operation. Returns how many were left, which is 0 once the disk has failed.
    fn spend(&self) -> u64 {
        // A test that has panicked must not hang in the destructor that joins the writer.
        let deadline = Instant::now() + Duration::from_secs(120);
        while self.is_frozen.load(Ordering::SeqCst) {
            if Instant::now() > deadline {
                self.heal();
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        let spend = |left: u64| (left != u64::MAX).then(|| left.saturating_sub(1));
        match self.left.try_update(Ordering::SeqCst, Ordering::SeqCst, spend) {
            Ok(left) => left,
            Err(unlimited) => unlimited,
        }
    }

    fn error(&self) -> BackendError {
        io::Error::new(self.kind, "the disk fails on purpose").into()
    }
}

impl Disk for FailingDisk {
    fn open(&self, path: &Path) -> Result<Database, DatabaseError> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(false).open(path)?;
        let file = FileBackend::new(file);
        Database::builder().create_with_backend(FailingFile { file, disk: self.clone() })
    }
}

#[derive(Debug)]
struct FailingFile {
    file: FileBackend,
    disk: FailingDisk,
}

impl StorageBackend for FailingFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        if self.disk.spend() == 0 { Err(self.disk.error()) } else { self.file.set_len(len) }
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        if self.disk.spend() == 0 { Err(self.disk.error()) } else { self.file.sync_data() }
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        match self.disk.spend() {
            0 => Err(self.disk.error()),
            1 => {
                self.file.write(offset, &data[..data.len() / 2])?;
                Err(self.disk.error())
            }
            _ => self.file.write(offset, data),
        }
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }
}
