//! The checkpoint's two alternating files. Compaction writes a snapshot to the spare file and swaps them. Both keep
//! their allocated space, so compaction works on a full disk.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use agent_core::state::event::Event;
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use redb::{Database, ReadableDatabase, StorageBackend, TableDefinition};

use super::log::{CheckpointError, Size};
use super::storage::Storage;
use super::watermark::Watermark;

pub(super) const EVENTS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("events");
const META: TableDefinition<'_, &str, u64> = TableDefinition::new("meta");
/// Number of the layout of these files. Another one is refused by name.
pub(super) const FORMAT: u64 = 1;

/// redb doubles a file that is too short, and gives what it holds up to twice the room that this takes.
const GROWTH: u64 = 2;
/// So much a file has beyond what it is about to need.
const SPARE_BYTES: u64 = 4 << 20;

/// A file is up to eight times what its state is, with the events since: this leaves room for four times as much.
const PLENTY_SHARE: u64 = 32;
const PLENTY_BYTES_MAX: u64 = 256 << 20;

/// What a file may need for a state of so many bytes.
fn of_state(bytes: u64) -> u64 {
    GROWTH * GROWTH * bytes + SPARE_BYTES
}

/// The room of both files: first that of the log.
#[derive(Debug, Clone)]
pub(super) struct Capacity(Arc<Mutex<[Storage; 2]>>);

impl Capacity {
    /// Takes room for `coming` bytes and those that are `owed`, and for a state that has both beside the `known`. False if the
    /// disk has none.
    pub(super) fn make(&self, known: u64, coming: u64, owed: u64) -> bool {
        let [log, spare] = &*self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let used = log.len().unwrap_or_default();
        log.make_room(GROWTH * (used + GROWTH * coming + owed) + SPARE_BYTES)
            && spare.make_room(of_state(known + coming) + GROWTH * owed)
    }

    /// Up to this size, in bytes, a state leaves its files much room to grow, and is not long in writing.
    pub(super) fn plenty_bytes(&self) -> u64 {
        let [log, spare] = &*self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let most = log.most_bytes().max(spare.most_bytes());
        (most / PLENTY_SHARE).clamp(SPARE_BYTES, PLENTY_BYTES_MAX)
    }

    fn spare(&self) -> Storage {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)[1].clone()
    }

    /// The spare one has the log now, with a state of so many bytes, and `spare` takes its place, or what had the log.
    fn change_places(&self, spare: Option<Storage>, state_bytes: u64) {
        let mut files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        files.swap(0, 1);
        if let Some(spare) = spare {
            files[1] = spare;
        }
        // What is missing is taken, or found missing, before anything more is written.
        let _ = files[1].retire(of_state(state_bytes));
    }
}

pub(super) struct Files {
    path: PathBuf,
    database: Database,
    note: Watermark,
    /// Key of the next event.
    next: u64,
    size: Arc<Size>,
    pub(super) room: Capacity,
}

impl Files {
    pub(super) fn new(
        path: &Path,
        database: Database,
        storage: Storage,
        next: u64,
        size: Arc<Size>,
    ) -> io::Result<Self> {
        let room = Capacity(Arc::new(Mutex::new([storage, Storage::spare(&spare(path))?])));
        Ok(Self { path: path.to_owned(), database, note: Watermark::open(path)?, next, size, room })
    }

    /// Makes events durable.
    pub(super) fn write(&mut self, events: &[Event]) -> Result<(), CheckpointError> {
        // What came before a state is in it.
        let newest = events.iter().rposition(|event| matches!(event, Event::Compacted(_)));
        let (skipped, events) = events.split_at(newest.unwrap_or(0));
        // Keys do not depend on how batches were grouped: the log predicts them for pending updates.
        self.next += skipped.len() as u64;
        if newest.is_some() {
            match self.begin_anew(events) {
                Ok(()) => return Ok(()),
                Err(error) => {
                    tracing::warn!(%error, "cannot compact the checkpoint; continuing with the current file");
                }
            }
        }
        write(&self.database, &mut self.next, events, &self.size)?;
        self.note.write(self.next);
        Ok(())
    }

    /// Writes these events to the spare file, which has the log from then on.
    fn begin_anew(&mut self, events: &[Event]) -> Result<(), CheckpointError> {
        let (path, spare_path) = (self.path.clone(), spare(&self.path));
        let failed = |source: redb::Error| CheckpointError::Open { path: path.clone(), source };
        let (storage, mut next) = (self.room.spare(), self.next);
        storage.clear().map_err(failed)?;
        let database = Database::builder().create_with_backend(storage);
        let database = database.map_err(|error| failed(error.into()))?;
        begin(&database).map_err(failed)?;
        write(&database, &mut next, events, &self.size)?;
        let note = Watermark::open(&spare_path).map_err(|error| failed(error.into()))?;
        note.write(next);
        let exchange = RenameFlags::RENAME_EXCHANGE;
        let is_exchanged = renameat2(AT_FDCWD, &spare_path, AT_FDCWD, &path, exchange).is_ok();
        if !is_exchanged {
            // Not every file system can do that.
            std::fs::rename(&spare_path, &path).map_err(|error| failed(error.into()))?;
        }
        (self.database, self.note, self.next) = (database, note, next);
        // If there can be none, no other file takes the log: what has had it is nowhere to be found.
        let new = if is_exchanged { None } else { Storage::spare(&spare_path).ok() };
        self.room.change_places(new, self.size.all());
        let directory = path.parent().unwrap_or(&path);
        let synced = File::open(directory).and_then(|directory| directory.sync_all());
        synced.map_err(|error| CheckpointError::Write(error.into()))
    }
}

fn spare(path: &Path) -> PathBuf {
    path.with_extension("spare")
}

/// Makes a checkpoint that begins with this. It gets its name once it is whole, so that an empty file is never one that
/// was being made.
pub(super) fn make(path: &Path, first: &[Event]) -> Result<(), CheckpointError> {
    let failed = |source: redb::Error| CheckpointError::Open { path: path.to_owned(), source };
    let unfinished = path.with_extension("new");
    match std::fs::remove_file(&unfinished) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed(error.into())),
        _ => {}
    }
    // what tasks were given may be secret, wherever somebody moves the file
    let file =
        File::options().read(true).write(true).create_new(true).mode(0o600).open(&unfinished);
    let database =
        file.map_err(redb::Error::from).and_then(|file| Ok(Database::builder().create_file(file)?));
    let database = database.map_err(failed)?;
    begin(&database).map_err(failed)?;
    write(&database, &mut 0, first, &Size::default())?;
    drop(database);
    let directory = path.parent().unwrap_or(path);
    let named = std::fs::rename(&unfinished, path).and_then(|()| File::open(directory)?.sync_all());
    named.map_err(|error| failed(error.into()))
}

fn begin(database: &Database) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    transaction.open_table(EVENTS)?;
    transaction.open_table(META)?.insert("format", FORMAT)?;
    Ok(transaction.commit()?)
}

/// Number of a file's layout.
pub(super) fn format(database: &Database) -> Result<u64, redb::Error> {
    let found = database.begin_read()?.open_table(META)?.get("format")?;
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
