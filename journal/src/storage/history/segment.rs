//! A segment file. It is synced under a temporary name, renamed and never modified, so it can be read while its master
//! runs.

use std::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use durable_file::Durability;
use redb::backends::FileBackend;
use redb::{CompactionMode, Database, ReadTransaction, ReadableDatabase, ReadableTable};

use super::block::{self, BLOCKS};
use super::compact;
use super::immutable_file::ImmutableFile;
use super::subjects::{self, Index};

use crate::storage::corruption::{check_pages, guard, open_copy};
use crate::storage::identity::{Identity, private};
use crate::storage::store::{check_format, format_of, read_entries};
use crate::types::chain::Hash;
use crate::types::entry::{Entry, EntryError};
use crate::types::error::{OpenError, ReadError};
use crate::types::format::range_in_name;
use crate::types::format::{COMPACT_FORMAT, FORMAT, META, Mark, PACKED_FORMAT, check, key};
use crate::types::subject::{Subject, Subjects};

/// How many entries are read at a time.
const READ_AHEAD: u64 = 4096;
/// redb's page cache for one file. The kernel caches the pages too.
const CACHE_BYTES: usize = 1 << 20;

/// A segment's metadata.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) path: PathBuf,
    pub(crate) first: u64,
    pub(crate) last: Mark,
    /// The hash its first entry is chained to.
    pub(crate) base: Hash,
    /// When it was closed, as Unix time.
    pub(crate) closed_at: Duration,
    pub(crate) bytes: u64,
    /// Its subject index, if the file is kept open.
    pub(crate) index: Option<Index>,
    /// Directories that may hold a copy after the master has pruned the file.
    pub(crate) archives: Arc<[PathBuf]>,
}

impl Segment {
    /// Reads the metadata of the segment at `path`.
    pub(crate) fn open(path: &Path) -> Result<Self, OpenError> {
        guard(path, || Self::open_unguarded(path, false))
    }

    /// Reads the metadata, and keeps the file open for lookups by subject.
    pub(crate) fn open_indexed(path: &Path) -> Result<Self, OpenError> {
        guard(path, || Self::open_unguarded(path, true))
    }

    fn open_unguarded(path: &Path, is_indexed: bool) -> Result<Self, OpenError> {
        let (first, last) = range_in_name(path)
            .ok_or_else(|| OpenError::damaged(path, "the file name has no index range"))?;
        let bytes = fs::metadata(path).map_err(OpenError::io(path))?.len();
        let transaction = Arc::new(begin_read(path)?);
        check_format(&transaction, path, &[PACKED_FORMAT, COMPACT_FORMAT, FORMAT])?;
        let read = || -> Result<_, redb::Error> {
            let meta = transaction.open_table(META)?;
            let get = |name| -> Result<Vec<u8>, redb::Error> {
                Ok(meta.get(name)?.map_or_default(|value| value.value().to_vec()))
            };
            let marks = (get(key::BASE)?, get(key::LAST)?, get(key::CLOSED_AT_MS)?);
            Ok((marks, get(key::CHECK)?))
        };
        let ((base, mark, closed_at_ms), found) = read().map_err(OpenError::redb(path))?;
        if !found.is_empty() && found != check([&base, &mark, &closed_at_ms]) {
            return Err(OpenError::damaged(path, "metadata checksum mismatch"));
        }
        // A corrupt index is reported on first use.
        let index = is_indexed.then(|| Index::open(transaction, first).ok()).flatten().flatten();
        let parse = || {
            let closed_at_ms = u64::from_le_bytes(closed_at_ms.as_slice().try_into().ok()?);
            let mark = Mark::decode(&mark).filter(|mark| mark.index == last)?;
            Some(Self {
                path: path.to_path_buf(),
                first,
                last: mark,
                base: Hash(base.as_slice().try_into().ok()?),
                closed_at: Duration::from_millis(closed_at_ms),
                bytes,
                index,
                archives: Arc::default(),
            })
        };
        parse().ok_or_else(|| OpenError::damaged(path, "its metadata is malformed"))
    }

    /// Writes `entries`, which are chained to `base`, durably.
    pub(crate) fn create(
        dir: &Path,
        base: Hash,
        entries: &[Entry],
        subjects: Subjects,
    ) -> Result<Self, OpenError> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Err(OpenError::damaged(dir, "cannot create an empty segment"));
        };
        let path = super::path(dir, first.index, last.index);
        let temporary = path.with_extension("tmp");
        remove_if_there(&temporary).map_err(OpenError::io(&temporary))?;
        let is_compact = matches!(Identity::load(dir), Ok(Some(it)) if it.format >= COMPACT_FORMAT);
        let written = write(&temporary, base, entries, last, subjects, is_compact);
        // redb does not report errors of the writes with which it closes a file.
        let check_complete = |()| match begin_read(&temporary) {
            Ok(_) => Ok(()),
            Err(_) => Err(OpenError::damaged(&temporary, "the file was not written completely")),
        };
        written.map_err(OpenError::redb(&temporary)).and_then(check_complete).inspect_err(
            |_| {
                // Free the space, since the disk may be full. A leftover is overwritten later.
                let _ = fs::remove_file(&temporary);
            },
        )?;
        durable_file::publish(&temporary, &path, Durability::Durable)
            .map_err(OpenError::io(&path))?;
        Self::open(&path)
    }

    pub(crate) fn contains(&self, index: u64) -> bool {
        (self.first..=self.last.index).contains(&index)
    }

    /// Reads this segment's part of `range`, and checks it against the hashes at both ends.
    pub(crate) fn read(&self, range: Range<u64>) -> Result<Vec<Entry>, ReadError> {
        let range = range.start.max(self.first)..range.end.min(self.last.index + 1);
        let read = || {
            let transaction = self.begin_read()?;
            match format_of(&transaction, &self.path)? {
                format @ (PACKED_FORMAT | COMPACT_FORMAT) => {
                    block::read(&transaction, &self.path, format, range.clone())
                }
                _ => read_entries(&transaction, &self.path, range.clone()),
            }
        };
        let entries = guard(&self.path, read)?;
        let starts = entries.first().is_some_and(|entry| entry.index == range.start);
        let next = entries.last().filter(|_| starts).map_or(range.start, |last| last.index + 1);
        if next < range.end {
            return Err(ReadError::Missing { index: next, path: self.path.clone() });
        }
        self.check_ends(&entries)?;
        Ok(entries)
    }

    /// Returns the entries about `subject`, or `None` if the segment has no index for these rules. A corrupt index is
    /// an error.
    pub(crate) fn about(
        &self,
        subject: Subject,
        rules: u32,
    ) -> Result<Option<Vec<u64>>, OpenError> {
        Ok(self.about_each(&[subject], rules)?.and_then(|mut found| found.pop()))
    }

    /// Like [`about`](Self::about) for several subjects, but opens the file only once.
    pub(crate) fn about_each(
        &self,
        subjects: &[Subject],
        rules: u32,
    ) -> Result<Option<Vec<Vec<u64>>>, OpenError> {
        let read = || -> Result<Option<Vec<Vec<u64>>>, OpenError> {
            let index = match &self.index {
                Some(index) => Some(index.clone()),
                None => self.open_index()?,
            };
            let Some(index) = index else { return Ok(None) };
            let found = subjects.iter().map(|subject| index.about(*subject, rules));
            found.collect::<Result<_, redb::Error>>().map_err(OpenError::redb(&self.path))
        };
        guard(&self.path, read)
    }

    fn open_index(&self) -> Result<Option<Index>, OpenError> {
        Index::open(self.begin_read()?, self.first).map_err(OpenError::redb(&self.path))
    }

    /// Falls back to the open file or an archived copy, because a running master may have pruned the segment.
    fn begin_read(&self) -> Result<Arc<ReadTransaction>, OpenError> {
        let not_found = match begin_read(&self.path) {
            Err(error) if error.is_not_found() => error,
            opened => return opened.map(Arc::new),
        };
        if let Some(index) = &self.index {
            return Ok(index.file.clone());
        }
        self.locations()
            .find_map(|location| begin_read(&location).ok())
            .map(Arc::new)
            .ok_or(not_found)
    }

    /// Returns the file's path, then those of its possible copies.
    fn locations(&self) -> impl Iterator<Item = PathBuf> + '_ {
        let name = self.path.file_name().unwrap_or_default();
        let copies = self.archives.iter().map(move |archive| archive.join(name));
        std::iter::once(self.path.clone()).chain(copies)
    }

    /// Verifies the file's pages and index. The error names a corrupt entry if there is one.
    pub(crate) fn verify_file(&self) -> Result<(), ReadError> {
        self.check_file().or_else(|error| self.verify_entries().and(Err(error.into())))
    }

    fn check_file(&self) -> Result<(), OpenError> {
        // A file that cannot be read at all is reported when it is opened.
        if let Some(bytes) = self.locations().find_map(|location| fs::read(location).ok()) {
            check_pages(&self.path, open_copy(&self.path, &bytes)?)?;
        }
        guard(&self.path, || match self.open_index()? {
            Some(index) => index.verify().map_err(OpenError::redb(&self.path)),
            None => Ok(()),
        })
    }

    /// Verifies the file and all its entries.
    pub(crate) fn verify(&self) -> Result<(), ReadError> {
        self.verify_file()?;
        self.verify_entries()
    }

    fn verify_entries(&self) -> Result<(), ReadError> {
        let mut next = self.first;
        while next <= self.last.index {
            let entries = self.read(next..next.saturating_add(READ_AHEAD))?;
            next = entries.last().map_or(u64::MAX, |last| last.index + 1);
        }
        Ok(())
    }

    fn check_ends(&self, entries: &[Entry]) -> Result<(), ReadError> {
        let damaged = |source| ReadError::Entry { path: self.path.clone(), source };
        for entry in entries {
            if entry.index == self.first {
                entry.check(&self.base).map_err(damaged)?;
            }
            if entry.index == self.last.index && entry.hash != self.last.hash {
                return Err(damaged(EntryError::Chain(entry.index)));
            }
        }
        Ok(())
    }
}

fn begin_read(path: &Path) -> Result<ReadTransaction, OpenError> {
    let file = ImmutableFile::open(path).map_err(OpenError::io(path))?;
    let database =
        Database::builder().set_cache_size(CACHE_BYTES).open_read_only_with_backend(file);
    let database = database.map_err(OpenError::redb(path))?;
    database.begin_read().map_err(OpenError::redb(path))
}

fn write(
    path: &Path,
    base: Hash,
    entries: &[Entry],
    last: &Entry,
    subjects: Subjects,
    is_compact: bool,
) -> Result<(), redb::Error> {
    let file = private().truncate(false).open(path)?;
    let mut database = Database::builder().create_with_backend(FileBackend::new(file))?;
    let transaction = database.begin_write()?;
    {
        let format = if is_compact {
            compact::pages::write(&transaction, &compact::compress(base, entries)?)?;
            COMPACT_FORMAT
        } else {
            let mut table = transaction.open_table(BLOCKS)?;
            for (first, block) in block::pack(base, entries)? {
                table.insert(first, block.as_slice())?;
            }
            PACKED_FORMAT
        };
        subjects::write(&transaction, entries, subjects, is_compact)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX).to_le_bytes();
        let last = last.mark().encode();
        let mut meta = transaction.open_table(META)?;
        meta.insert(key::FORMAT, format.to_le_bytes().as_slice())?;
        meta.insert(key::BASE, base.0.as_slice())?;
        meta.insert(key::LAST, last.as_slice())?;
        meta.insert(key::CLOSED_AT_MS, now_ms.as_slice())?;
        meta.insert(key::CHECK, check([&base.0, &last, &now_ms]).as_slice())?;
    }
    transaction.commit()?;
    if is_compact {
        database.compact(CompactionMode::Balanced)?;
    }
    Ok(())
}

fn remove_if_there(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
