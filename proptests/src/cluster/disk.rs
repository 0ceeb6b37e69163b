//! The disk below redb: it can fill up, and lose power in the middle of a commit.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use journal::runtime;
use redb::{BackendError, Database, DatabaseError, StorageBackend};

use crate::executor::lock;

/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// A disk as one process sees it. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct SimulatedDisk(pub(super) Arc<Mutex<DiskFaults>>);

#[derive(Debug, Default)]
pub(super) struct DiskFaults {
    pub(super) power: Power,
    pub(super) full_until: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Power {
    #[default]
    On,
    /// Power fails during the next sync, and each unsynced sector may be lost.
    Failing,
    /// Nothing is written, not even by the destructors of a killed process.
    Off,
}

impl journal::Disk for SimulatedDisk {
    fn open(&self, path: &Path) -> Result<Database, DatabaseError> {
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        Database::builder().create_with_backend(DiskFile {
            file,
            disk: self.clone(),
            overwritten: Mutex::default(),
        })
    }
}

#[derive(Debug)]
struct DiskFile {
    file: File,
    disk: SimulatedDisk,
    /// The offset and previous content of each write since the power began to fail.
    overwritten: Mutex<Vec<(u64, Vec<u8>)>>,
}

impl DiskFile {
    fn check(&self) -> io::Result<Power> {
        let faults = lock(&self.disk.0);
        match faults.power {
            Power::Off => Err(io::Error::other("power is off")),
            _ if faults.full_until > Some(runtime::now()) => Err(io::ErrorKind::StorageFull.into()),
            power => Ok(power),
        }
    }
}

impl StorageBackend for DiskFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.file.read_exact_at(out, offset)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.check()?;
        Ok(self.file.set_len(len)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if self.check()? == Power::Failing {
            let mut previous = vec![0; data.len()];
            self.read(offset, &mut previous)?;
            lock(&self.overwritten).push((offset, previous));
        }
        Ok(self.file.write_all_at(data, offset)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        if self.check()? == Power::On {
            return Ok(());
        }
        // Sometimes every sector survives, and only the acknowledgement is lost.
        let (seed, loss) = (runtime::random(), runtime::random() % 3 * 150);
        for (offset, previous) in lock(&self.overwritten).iter().rev() {
            for (at, sector) in (*offset..).step_by(SECTOR_BYTES).zip(previous.chunks(SECTOR_BYTES))
            {
                if crate::Rng::new(seed ^ at).chance(loss) {
                    self.file.write_all_at(sector, at)?;
                }
            }
        }
        lock(&self.disk.0).power = Power::Off;
        Ok(self.check().map(drop)?)
    }
}
