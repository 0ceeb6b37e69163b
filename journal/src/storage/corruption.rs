//! Detects corrupt redb files. redb verifies page checksums only on request and may panic on a corrupt page; both cases
//! become errors here.

use std::panic::{AssertUnwindSafe, catch_unwind};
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
    copied.map_err(OpenError::io(path))?;
    guard(path, || Database::builder().create_with_backend(backend).map_err(OpenError::redb(path)))
}

/// Verifies the checksums of all pages in use in a copy of the file at `path`.
pub(crate) fn check_pages(path: &Path, mut copy: Database) -> Result<(), OpenError> {
    guard(path, move || match copy.check_integrity() {
        Ok(true) => Ok(()),
        Ok(false) | Err(DatabaseError::Storage(StorageError::Corrupted(_))) => {
            Err(OpenError::damaged(path, "page checksum mismatch"))
        }
        Err(error) => Err(OpenError::redb(path)(error)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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
