//! The checkpoint's two alternating files. Compaction writes a snapshot to the spare file and swaps them. Both keep
//! their allocated space, so compaction works on a full disk.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use agent_core::state::event::Event;
use redb::backends::FileBackend;
use redb::{Database, ReadableDatabase, StorageBackend, TableDefinition};

use super::log::{CheckpointError, Size};
use super::storage::Storage;
use super::watermark::Watermark;

pub(super) const EVENTS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("events");
const META: TableDefinition<'_, &str, u64> = TableDefinition::new("meta");
/// The version of the file format. A file with another version is rejected.
pub(super) const FORMAT: u64 = 1;

/// redb doubles a file that is too short, and allocates up to twice the size of the data.
const GROWTH: u64 = 2;
/// Space that a file keeps beyond its next need.
const SPARE_BYTES: u64 = 4 << 20;

/// A file is up to eight times the size of its state, including later events. This divisor allows four times that.
const AMPLE_DIVISOR: u64 = 32;
const AMPLE_BYTES_MAX: u64 = 256 << 20;

/// Returns the file size that a state of this size may need.
fn of_state(bytes: u64) -> u64 {
    GROWTH * GROWTH * bytes + SPARE_BYTES
}

/// The preallocated space of both files, the active one first.
#[derive(Debug, Clone)]
pub(super) struct Capacity(Arc<Mutex<[Storage; 2]>>);

impl Capacity {
    /// Reserves space for `incoming` and `reserved` bytes, and for a snapshot that adds both to the `stored` bytes.
    /// Returns false if the disk is full.
    pub(super) fn make(&self, stored: u64, incoming: u64, reserved: u64) -> bool {
        let [log, spare] = &*self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let used = log.len().unwrap_or_default();
        log.reserve(GROWTH * (used + GROWTH * incoming + reserved) + SPARE_BYTES)
            && spare.reserve(of_state(stored + incoming) + GROWTH * reserved)
    }

    /// Returns the state size up to which the files have ample space to grow and a snapshot is quick to write.
    pub(super) fn ample_bytes(&self) -> u64 {
        let [log, spare] = &*self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let max = log.max_bytes().max(spare.max_bytes());
        (max / AMPLE_DIVISOR).clamp(SPARE_BYTES, AMPLE_BYTES_MAX)
    }

    fn spare(&self) -> Storage {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)[1].clone()
    }

    /// Makes the spare file active, with a state of this size. The new spare is `spare`, or else the previously active
    /// file.
    fn swap_files(&self, spare: Option<Storage>, state_bytes: u64) {
        let mut files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        files.swap(0, 1);
        if let Some(spare) = spare {
            files[1] = spare;
        }
        // A shortfall is allocated, or detected, before the next write.
        let _ = files[1].retire(of_state(state_bytes));
    }
}

pub(super) struct Files {
    path: PathBuf,
    database: Database,
    watermark: Watermark,
    /// Key of the next event.
    next: u64,
    size: Arc<Size>,
    pub(super) capacity: Capacity,
}

impl Files {
    pub(super) fn new(
        path: &Path,
        database: Database,
        storage: Storage,
        next: u64,
        size: Arc<Size>,
    ) -> io::Result<Self> {
        let capacity = Capacity(Arc::new(Mutex::new([storage, Storage::spare(&spare(path))?])));
        Ok(Self {
            path: path.to_owned(),
            database,
            watermark: Watermark::open(path)?,
            next,
            size,
            capacity,
        })
    }

    /// Makes events durable.
    pub(super) fn write(&mut self, events: &[Event]) -> Result<(), CheckpointError> {
        // A snapshot includes all earlier events.
        let newest = events.iter().rposition(|event| matches!(event, Event::Compacted(_)));
        let (skipped, events) = events.split_at(newest.unwrap_or(0));
        // Keys do not depend on how batches were grouped: the log predicts them for pending updates.
        self.next += skipped.len() as u64;
        if newest.is_some() {
            match self.compact(events) {
                Ok(()) => return Ok(()),
                Err(error) => {
                    tracing::warn!(%error, "cannot compact the checkpoint; continuing with the current file");
                }
            }
        }
        write(&self.database, &mut self.next, events, &self.size)?;
        self.watermark.write(self.next);
        Ok(())
    }

    /// Writes these events to the spare file, which then becomes the active one.
    fn compact(&mut self, events: &[Event]) -> Result<(), CheckpointError> {
        let (path, spare_path) = (self.path.clone(), spare(&self.path));
        let failed = |source: redb::Error| CheckpointError::Open { path: path.clone(), source };
        let (storage, mut next) = (self.capacity.spare(), self.next);
        storage.clear().map_err(failed)?;
        let database = storage.database().map_err(failed)?;
        begin(&database).map_err(failed)?;
        write(&database, &mut next, events, &self.size)?;
        let watermark = Watermark::open(&spare_path).map_err(|error| failed(error.into()))?;
        watermark.write(next);
        let is_exchanged =
            durable_file::exchange(&spare_path, &path).map_err(|error| failed(error.into()))?;
        (self.database, self.watermark, self.next) = (database, watermark, next);
        // Without a new spare there is no further compaction, since the old file is unlinked.
        let new = if is_exchanged { None } else { Storage::spare(&spare_path).ok() };
        self.capacity.swap_files(new, self.size.all());
        durable_file::sync_parent(&path).map_err(|error| CheckpointError::Write(error.into()))
    }
}

fn spare(path: &Path) -> PathBuf {
    path.with_extension("spare")
}

/// Creates a checkpoint that starts with these events. It is renamed into place when complete, so an empty file is
/// never one under construction.
pub(super) fn make(path: &Path, first: &[Event]) -> Result<(), CheckpointError> {
    let failed = |source: redb::Error| CheckpointError::Open { path: path.to_owned(), source };
    let unfinished = path.with_extension("new");
    match std::fs::remove_file(&unfinished) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed(error.into())),
        _ => {}
    }
    // Tasks may contain secrets, so the file is private wherever it is moved.
    let file =
        File::options().read(true).write(true).create_new(true).mode(0o600).open(&unfinished);
    let file = file.map_err(|error| failed(error.into()))?;
    let database = Database::builder().create_with_backend(FileBackend::new(file));
    let database = database.map_err(|error| failed(error.into()))?;
    begin(&database).map_err(failed)?;
    write(&database, &mut 0, first, &Size::default())?;
    drop(database);
    durable_file::rename(&unfinished, path).map_err(|error| failed(error.into()))
}

fn begin(database: &Database) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    transaction.open_table(EVENTS)?;
    transaction.open_table(META)?.insert("format", FORMAT)?;
    Ok(transaction.commit()?)
}

/// Returns the format version of a file.
pub(super) fn format(database: &Database) -> Result<u64, redb::Error> {
    let found = database.begin_read()?.open_table(META)?.get_owned("format")?;
    Ok(found.map_or(FORMAT, |found| found.value()))
}

pub(super) fn write(
    database: &Database,
    next: &mut u64,
    events: &[Event],
    size: &Size,
) -> Result<(), CheckpointError> {
    let failed = |error: redb::Error| CheckpointError::Write(error);
    let transaction = database.begin_write().map_err(|error| failed(error.into()))?;
    {
        let mut table = transaction.open_table(EVENTS).map_err(|error| failed(error.into()))?;
        for event in events {
            if matches!(event, Event::Compacted(_)) {
                table.retain(|_, _| false).map_err(|error| failed(error.into()))?;
            }
            let bytes = rmp_serde::to_vec_named(event)?;
            size.add(event, bytes.len());
            table.insert(*next, bytes.as_slice()).map_err(|error| failed(error.into()))?;
            *next += 1;
        }
    }
    transaction.commit().map_err(|error| failed(error.into()))
}
