//! Detects corrupt redb files. redb verifies page checksums only on request and may panic on a corrupt page; both cases
//! become errors here.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use redb::backends::InMemoryBackend;
use redb::{Database, DatabaseError, StorageBackend, StorageError};

use crate::types::error::OpenError;

/// Runs `read`, which reads the file at `path` and keeps nothing when it panics.
pub(crate) fn guard<T, E: From<OpenError>>(
    path: &Path,
    read: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    // redb's own words, which the panic hook has, say nothing to whoever has to deal with the file
    catch_unwind(AssertUnwindSafe(read))
        .unwrap_or_else(|_| Err(OpenError::damaged(path, "its pages are inconsistent").into()))
}

/// Opens a copy of the file at `path` in memory: to open the file itself may change it.
pub(crate) fn open_copy(path: &Path, bytes: &[u8]) -> Result<Database, OpenError> {
    let backend = InMemoryBackend::new();
    let copied = backend.set_len(bytes.len() as u64).and_then(|()| backend.write(0, bytes));
    copied.map_err(OpenError::io(path))?;
    guard(path, || Database::builder().create_with_backend(backend).map_err(OpenError::redb(path)))
}

/// That all pages which a copy of the file at `path` uses fit their checksums.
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
    fn a_panic_becomes_damage_of_the_file() {
        let check = |read: fn() -> Result<u8, OpenError>, expected: Result<u8, &str>| {
            let found = guard(Path::new("the/file"), read).map_err(|error| error.to_string());
            assert_eq!(found, expected.map_err(ToString::to_string));
        };
        check(|| Ok(1), Ok(1));
        let panics = || panic!("page 7");
        check(panics, Err("the/file is corrupt: its pages are inconsistent"));
    }
}
