//! Detects corrupt redb files. redb verifies page checksums only on request and may panic on a corrupt page; both cases
//! become errors here.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;

use redb::backends::InMemoryBackend;
use redb::{Database, DatabaseError, StorageBackend, StorageError};

use crate::types::error::OpenError;

/// Runs `read` on the file at `path`, and turns a panic into an error. `read` must keep no state after a panic.
pub(crate) fn guard<T, E: From<OpenError>>(
    path: &Path,
    read: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    // redb's panic message goes to the panic hook; it would not help an operator.
    catch_unwind(AssertUnwindSafe(read))
        .unwrap_or_else(|_| Err(OpenError::damaged(path, "its pages are inconsistent").into()))
}

/// Opens an in-memory copy of the file at `path`, because opening the file itself may modify it.
pub(crate) fn open_copy(path: &Path, bytes: &[u8]) -> Result<Database, OpenError> {
    let backend = InMemoryBackend::new();
    let copied = backend.set_len(bytes.len() as u64).and_then(|()| backend.write(0, bytes));
    copied.map_err(OpenError::redb(path))?;
    guard(path, || Database::builder().create_with_backend(backend).map_err(OpenError::redb(path)))
}

/// Closes a database without the commit with which redb normally closes it. That commit reads pages whose checksums nothing
/// has verified, and on a corrupt one it can panic a second time while unwinding, which aborts the process.
pub(crate) fn discard(database: Database) {
    // redb commits nothing while its thread unwinds. `resume_unwind` does not call the panic hook.
    let _unwound: Result<(), _> = catch_unwind(AssertUnwindSafe(move || {
        let _dropped = database;
        resume_unwind(Box::new(()))
    }));
}

/// Verifies the checksums of all pages in use in a copy of the file at `path`.
pub(crate) fn check_pages(path: &Path, mut copy: Database) -> Result<(), OpenError> {
    let checked = guard(path, || match copy.check_integrity() {
        Ok(true) => Ok(()),
        Ok(false) | Err(DatabaseError::Storage(StorageError::Corrupted(_))) => {
            Err(OpenError::damaged(path, "page checksum mismatch"))
        }
        Err(error) => Err(OpenError::redb(path)(error)),
    });
    discard(copy);
    checked
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use redb::BackendError;

    use super::*;

    /// Counts the writes to a database in memory.
    #[derive(Debug)]
    struct Counted(InMemoryBackend, Arc<AtomicUsize>);

    impl StorageBackend for Counted {
        fn len(&self) -> Result<u64, BackendError> {
            self.0.len()
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
            self.0.read(offset, out)
        }

        fn set_len(&self, len: u64) -> Result<(), BackendError> {
            self.0.set_len(len)
        }

        fn sync_data(&self) -> Result<(), BackendError> {
            self.0.sync_data()
        }

        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            self.1.fetch_add(1, Ordering::Relaxed);
            self.0.write(offset, data)
        }
    }

    #[test]
    fn a_discarded_copy_commits_nothing() {
        let writes_of = |close: fn(Database)| {
            let writes = Arc::new(AtomicUsize::new(0));
            let backend = Counted(InMemoryBackend::new(), Arc::clone(&writes));
            let database = Database::builder().create_with_backend(backend).expect("a database");
            writes.store(0, Ordering::Relaxed);
            close(database);
            writes.load(Ordering::Relaxed)
        };
        assert_eq!(writes_of(discard), 0);
        assert!(writes_of(drop) > 0);
    }

    #[test]
    fn a_panic_is_reported_as_corruption() {
        let check = |read: fn() -> Result<u8, OpenError>, expected: Result<u8, &str>| {
            let found = guard(Path::new("the/file"), read).map_err(|error| error.to_string());
            assert_eq!(found, expected.map_err(ToString::to_string));
        };
        check(|| Ok(1), Ok(1));
        let panics = || panic!("page 7");
        check(panics, Err("the/file is corrupt: its pages are inconsistent"));
    }
}
