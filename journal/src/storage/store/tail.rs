//! The tail: the mutable file with the newest entries, the vote, and the committed and purged positions.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use redb::backends::FileBackend;
use redb::{
    Database, DatabaseError, ReadTransaction, ReadableDatabase, ReadableTable, StorageError,
    WriteTransaction,
};

use super::write_marker::{self, marker_in, read_marker};
use crate::storage::corruption::{check_pages, discard, guard, open_copy};
use crate::storage::identity::private;
use crate::types::chain::Hash;
use crate::types::entry::Entry;
use crate::types::error::{OpenError, ReadError};
use crate::types::format::{ENTRIES, FORMAT, META, Mark, decode_log_id, key};
use crate::types::raft::{LogId, Vote};

/// Name of the file in the data directory.
pub(crate) const TAIL: &str = "tail.redb";
/// The file that a reader locks while it copies the tail of a running master.
pub(crate) const READERS: &str = "readers";
/// redb's own page cache; the entries that matter are in [`Cache`](super::cache::Cache).
const PAGE_CACHE_BYTES: usize = 4 << 20;

/// The storage of the tail: a real disk, or one that injects faults.
pub trait Disk: Send + Sync + 'static {
    /// Opens the database at `path`, creating it if it does not exist.
    ///
    /// # Errors
    /// Those of redb.
    fn open(&self, path: &Path) -> Result<Database, DatabaseError>;
}

/// The real filesystem.
#[derive(Clone, Copy, Debug)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path) -> Result<Database, DatabaseError> {
        let file = private().truncate(false).open(path).map_err(StorageError::from)?;
        Database::builder()
            .set_cache_size(PAGE_CACHE_BYTES)
            .create_with_backend(FileBackend::new(file))
    }
}

/// The open tail.
#[derive(Clone, Debug)]
pub(crate) struct Tail {
    path: PathBuf,
    database: Arc<DatabaseGuard>,
}

/// Closes the database on drop. Closing writes and may panic on a corrupt file, which must not crash the thread that
/// happens to drop it.
#[derive(Debug)]
struct DatabaseGuard {
    database: Option<Database>,
    /// Whether closing writes nothing, as for a copy or a file that failed its check.
    is_discarded: bool,
}

impl DatabaseGuard {
    fn get(&self) -> Result<&Database, redb::Error> {
        self.database.as_ref().ok_or(redb::Error::DatabaseClosed)
    }
}

impl Drop for DatabaseGuard {
    fn drop(&mut self) {
        let Some(database) = self.database.take() else { return };
        if self.is_discarded {
            discard(database);
        } else if catch_unwind(AssertUnwindSafe(|| drop(database))).is_err() {
            tracing::error!("cannot close the journal's tail: the file is corrupt");
        }
    }
}

/// The metadata of the tail when it is opened.
#[derive(Clone, Debug, Default)]
pub(crate) struct TailState {
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    pub(crate) purged: Option<Mark>,
    /// The last entry that moved into a segment; `None` if a version without this mark wrote last.
    pub(crate) closed: Option<Mark>,
    /// First entry in the file, and mark of the last.
    pub(crate) entries: Option<(u64, Mark)>,
    /// The incarnation of its member, if recorded.
    pub(crate) incarnation: Option<String>,
    /// The sequence number of its last write.
    pub(crate) write: u64,
}

/// The remedy for an unreadable tail.
const REMEDY: &str = "The file holds this member's newest entries and its vote. Restore a copy made after the member \
         stopped, or replace this member with `mesolith quorum replace`";

impl TailState {
    /// Returns the mark that its first entry is chained to, if recorded.
    pub(crate) fn base(&self) -> Option<Mark> {
        [self.purged, self.closed].into_iter().flatten().max_by_key(|mark| mark.index)
    }
}

impl Tail {
    /// Opens the tail in `dir`, which must exist: a member that continued without its tail would lose its vote and
    /// acknowledged entries, and with them committed data.
    pub(crate) fn open(dir: &Path, disk: &dyn Disk) -> Result<(Self, TailState), OpenError> {
        Self::open_file(dir, disk, false)
    }

    /// Opens a tail that failed its check, to find out what is corrupt. Closing it writes nothing.
    pub(crate) fn open_corrupt(
        dir: &Path,
        disk: &dyn Disk,
    ) -> Result<(Self, TailState), OpenError> {
        Self::open_file(dir, disk, true)
    }

    fn open_file(
        dir: &Path,
        disk: &dyn Disk,
        is_discarded: bool,
    ) -> Result<(Self, TailState), OpenError> {
        let path = dir.join(TAIL);
        if !path.try_exists().map_err(OpenError::io(&path))? {
            return Err(OpenError::TailLost(dir.to_path_buf()));
        }
        let last_synced = read_marker(&path).map_err(OpenError::io(&path))?;
        let open = || {
            let database = disk.open(&path).map_err(OpenError::redb(&path))?;
            Self::opened(
                &path,
                DatabaseGuard { database: Some(database), is_discarded },
                last_synced,
            )
        };
        guard(&path, open).map_err(with_remedy)
    }

    /// Creates the tail of a member that has neither voted nor acknowledged anything, unless it exists. The file
    /// appears atomically.
    pub(crate) fn make(dir: &Path, disk: &dyn Disk) -> Result<(), OpenError> {
        let path = dir.join(TAIL);
        if path.try_exists().map_err(OpenError::io(&path))? {
            return Ok(());
        }
        create(&path, disk)
    }

    /// Opens a copy of a tail in memory; `path` is where it was copied from.
    pub(crate) fn open_copy(path: &Path, bytes: &[u8]) -> Result<(Self, TailState), OpenError> {
        let database =
            DatabaseGuard { database: Some(open_copy(path, bytes)?), is_discarded: true };
        guard(path, || Self::opened(path, database, marker_in(bytes)))
    }

    /// `last_synced` is the newest write that is known to have completed.
    fn opened(
        path: &Path,
        database: DatabaseGuard,
        last_synced: Option<u64>,
    ) -> Result<(Self, TailState), OpenError> {
        let tail = Self { path: path.to_path_buf(), database: Arc::new(database) };
        let state = tail.state()?;
        if last_synced.is_some_and(|last_synced| last_synced > state.write) {
            let after = state.entries.map(|(_, last)| format!(" after entry {},", last.index));
            let after = after.unwrap_or_default();
            let what = format!("the last write,{after} was synced but cannot be read");
            return Err(OpenError::damaged(&tail.path, what));
        }
        Ok((tail, state))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn begin_write(&self) -> Result<WriteTransaction, redb::Error> {
        Ok(self.database.get()?.begin_write()?)
    }

    pub(crate) fn begin_read(&self) -> Result<ReadTransaction, OpenError> {
        let begin = || -> Result<_, redb::Error> { Ok(self.database.get()?.begin_read()?) };
        begin().map_err(OpenError::redb(&self.path))
    }

    /// Reads and verifies the entries of `range`, up to the first that is missing.
    pub(crate) fn read(&self, range: Range<u64>) -> Result<Vec<Entry>, ReadError> {
        guard(&self.path, || {
            let transaction = self.begin_read()?;
            read_entries(&transaction, &self.path, range)
        })
    }

    /// Verifies all pages of an unshared copy and closes it. The master also needs the pages that hold no entries.
    pub(crate) fn check(self) -> Result<(), OpenError> {
        let copy = Arc::into_inner(self.database).and_then(|mut it| it.database.take());
        copy.map_or(Ok(()), |copy| check_pages(&self.path, copy))
    }

    /// Durably replaces one entry.
    pub(crate) fn replace(&self, entry: &Entry) -> Result<(), OpenError> {
        let write = || -> Result<(), redb::Error> {
            let transaction = self.begin_write()?;
            transaction.open_table(ENTRIES)?.insert(entry.index, entry.encode().as_slice())?;
            transaction.commit()?;
            Ok(())
        };
        write().map_err(OpenError::redb(&self.path))
    }

    fn state(&self) -> Result<TailState, OpenError> {
        let transaction = self.begin_read()?;
        read_state(&transaction, &self.path)
    }
}

/// Adds the remedy to an error about the tail.
pub(super) fn with_remedy(error: OpenError) -> OpenError {
    match error {
        OpenError::Damaged { path, what } if path.ends_with(TAIL) => {
            OpenError::Damaged { path, what: format!("{what}. {REMEDY}") }
        }
        error => error,
    }
}

fn create(path: &Path, disk: &dyn Disk) -> Result<(), OpenError> {
    let temporary = path.with_extension("tmp");
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(OpenError::io(&temporary)(error));
        }
        _ => {}
    }
    write_marker::clear(path).map_err(OpenError::io(path))?;
    let database = disk.open(&temporary).map_err(OpenError::redb(&temporary))?;
    let write = || -> Result<(), redb::Error> {
        let transaction = database.begin_write()?;
        transaction.open_table(ENTRIES)?;
        transaction.open_table(META)?.insert(key::FORMAT, FORMAT.to_le_bytes().as_slice())?;
        transaction.commit()?;
        Ok(())
    };
    write().map_err(OpenError::redb(&temporary))?;
    drop(database);
    durable_file::rename(&temporary, path).map_err(OpenError::io(path))
}

/// Reads the metadata of a tail or of a copy.
pub(crate) fn read_state(
    transaction: &ReadTransaction,
    path: &Path,
) -> Result<TailState, OpenError> {
    check_format(transaction, path, &[FORMAT])?;
    let read = || -> Result<_, redb::Error> {
        let mut meta = BTreeMap::new();
        for mark in transaction.open_table(META)?.iter()? {
            let (name, value) = mark?;
            meta.insert(name.value().to_owned(), value.value().to_vec());
        }
        let entries = transaction.open_table(ENTRIES)?;
        let first = entries.first()?.map(|(first, _)| first.value());
        let last = entries.last()?.map(|(last, record)| (last.value(), record.value().to_vec()));
        Ok((meta, first.zip(last)))
    };
    let (meta, ends) = read().map_err(OpenError::redb(path))?;
    let entries = ends.map(|(first, (last, record))| {
        let last = Entry::decode(last, &record.into());
        last.map(|last| (first, last.mark()))
    });
    let malformed =
        |name| OpenError::damaged(path, format!("its metadata key '{name}' is malformed"));
    let mark = |name| {
        let bytes = meta.get(name);
        bytes.map(|it| Mark::decode(it).ok_or_else(|| malformed(name))).transpose()
    };
    let vote = meta.get(key::VOTE).map(|it| rmp_serde::from_slice(it)).transpose();
    let committed = meta.get(key::COMMITTED);
    let committed = committed.map(|it| decode_log_id(it).ok_or_else(|| malformed(key::COMMITTED)));
    let member = meta.get(key::MEMBER).map(|it| String::from_utf8_lossy(it).into_owned());
    // It is absent in a new tail, and in one from a version without write numbers.
    let write = meta.get(key::WRITE).and_then(|it| it.as_slice().try_into().ok());
    Ok(TailState {
        vote: vote.map_err(|_| malformed(key::VOTE))?,
        committed: committed.transpose()?,
        purged: mark(key::PURGED)?,
        closed: mark(key::CLOSED)?,
        entries: entries
            .transpose()
            .map_err(|error| OpenError::damaged(path, error.to_string()))?,
        incarnation: member,
        write: write.map_or(0, u64::from_le_bytes),
    })
}

/// Rejects a file whose format is not in `readable`, which lists the newest first.
pub(crate) fn check_format(
    transaction: &ReadTransaction,
    path: &Path,
    readable: &[u32],
) -> Result<(), OpenError> {
    let found = format_of(transaction, path)?;
    let expected = readable.first().copied().unwrap_or_default();
    if readable.contains(&found) {
        return Ok(());
    }
    Err(OpenError::Format { path: path.to_path_buf(), found, expected })
}

/// Reads a file's format number.
pub(crate) fn format_of(transaction: &ReadTransaction, path: &Path) -> Result<u32, OpenError> {
    let read = || -> Result<Option<Vec<u8>>, redb::Error> {
        let meta = transaction.open_table(META)?;
        Ok(meta.get(key::FORMAT)?.map(|value| value.value().to_vec()))
    };
    let format = read().map_err(OpenError::redb(path))?;
    let format = format.and_then(|bytes| bytes.try_into().ok()).map(u32::from_le_bytes);
    format.ok_or_else(|| OpenError::damaged(path, "it has no format number"))
}

/// Reads the entries of `range` from any file with an entries table. Verifies their hash chain, including the link to
/// the previous entry if that is in the same file.
pub(crate) fn read_entries(
    transaction: &ReadTransaction,
    path: &Path,
    range: Range<u64>,
) -> Result<Vec<Entry>, ReadError> {
    let damaged = |source| ReadError::Entry { path: path.to_path_buf(), source };
    let redb = |error: redb::StorageError| ReadError::File(OpenError::redb(path)(error));
    let table = transaction.open_table(ENTRIES).map_err(|error| OpenError::redb(path)(error))?;
    let mut previous: Option<(u64, Hash)> = None;
    let mut entries = Vec::new();
    for item in table.range(range.start.saturating_sub(1)..range.end).map_err(redb)? {
        let (index, record) = item.map_err(redb)?;
        let record = Bytes::copy_from_slice(record.value());
        let entry = Entry::decode(index.value(), &record).map_err(damaged)?;
        if let Some((index, hash)) = previous {
            if index + 1 != entry.index {
                return Err(ReadError::Missing { index: index + 1, path: path.to_path_buf() });
            }
            entry.check(&hash).map_err(damaged)?;
        }
        previous = Some((entry.index, entry.hash));
        if entry.index >= range.start {
            entries.push(entry);
        }
    }
    Ok(entries)
}
