//! Verifies the checkpoint's checksums at startup. redb checks them only after a crash, and an undetected bit flip
//! could relaunch a terminated task or cause a panic.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use redb::backends::InMemoryBackend;
use redb::{Database, DatabaseError, Error, ReadableDatabase, ReadableTable, StorageBackend};

use super::files::EVENTS;
use super::storage::Storage;
use super::watermark::watermark_of;

/// Offset of the commit flags in redb's header.
const FLAGS: usize = 9;
const IS_SECOND_NEWEST: u8 = 1;
/// Set when the newest commit is known to be complete, as after a clean close.
const IS_CLOSED: u8 = 4;
/// Offset of the slots of the two newest commits.
const SLOTS: usize = 64;
const SLOT_BYTES: usize = 128;

/// Opens the checkpoint at `path` if it is intact.
pub(super) fn open(path: &Path) -> Result<(Database, Storage), Error> {
    let open = || {
        let storage = Storage::open(path)?;
        check(storage.read_all()?)?;
        Ok((storage.database()?, storage))
    };
    catch_unwind(AssertUnwindSafe(open))
        .unwrap_or_else(|panic| Err(Error::Corrupted(panic_message(panic.as_ref()).to_owned())))
}

/// Runs redb's crash recovery on a copy in memory, and checks that no committed event is missing.
fn check(mut bytes: Vec<u8>) -> Result<(), Error> {
    if bytes.len() < SLOTS + 2 * SLOT_BYTES {
        // redb reports this itself.
        return Ok(());
    }
    if bytes[FLAGS] & IS_CLOSED != 0 {
        bytes[FLAGS] &= !IS_CLOSED;
        // Overwrite the older slot, or redb would silently roll back to it.
        let [mut newest, mut older] = [SLOTS, SLOTS + SLOT_BYTES];
        if bytes[FLAGS] & IS_SECOND_NEWEST != 0 {
            (newest, older) = (older, newest);
        }
        bytes.copy_within(newest..newest + SLOT_BYTES, older);
    }
    let copy = InMemoryBackend::new();
    copy.set_len(bytes.len() as u64)?;
    copy.write(0, &bytes)?;
    let intact = Database::builder().create_with_backend(copy).map_err(|error| match error {
        DatabaseError::UpgradeRequired(_) => error.into(),
        _ => Error::Corrupted("page checksum mismatch".to_owned()),
    })?;
    if next(&intact).unwrap_or(0) < watermark_of(&bytes) {
        return Err(Error::Corrupted("the latest committed write is corrupt".to_owned()));
    }
    Ok(())
}

/// Returns the key of the next event.
fn next(checkpoint: &Database) -> Result<u64, Error> {
    let events = checkpoint.begin_read()?.open_table(EVENTS)?;
    Ok(events.last()?.map_or(0, |(key, _)| key.value() + 1))
}

/// Returns the message of a panic.
fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("redb panicked")
}

#[cfg(test)]
mod tests {
    use std::io;

    use agent_core::state::State;
    use agent_core::state::event::Event;

    use super::*;
    use crate::checkpoint::files::{make, write};
    use crate::checkpoint::log::Size;
    use crate::checkpoint::salvage;
    use crate::checkpoint::watermark::Watermark;

    #[test]
    fn flipped_bit_never_changes_the_state() {
        check_flipped_bits(|database, path| {
            drop(database);
            std::fs::read(path)
        });
        // The file as a crash leaves it.
        check_flipped_bits(|_database, path| std::fs::read(path));
    }

    fn check_flipped_bits(leave: impl FnOnce(Database, &Path) -> io::Result<Vec<u8>>) {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("whole");
        let welcomed = |term| {
            let agent_id = "a".repeat(3000);
            Event::Welcomed { cluster_id: "c".to_owned(), agent_id, term }
        };
        make(&path, &[welcomed(0)]).expect("created");
        let (database, mut next) = (Database::open(&path).expect("opened"), 1);
        for term in 1..4 {
            write(&database, &mut next, &[welcomed(term)], &Size::default()).expect("written");
        }
        Watermark::open(&path).expect("opened").write(next);
        let intact = leave(database, &path).expect("read");
        let path = directory.path().join("copy");
        std::fs::write(&path, &intact).expect("written");
        let (_, state) = salvage::open(&path, true).expect("opened");
        let mut rejected = 0;
        for offset in (0..320).step_by(5).chain((320..intact.len()).step_by(613)) {
            let path = directory.path().join(offset.to_string());
            let mut bytes = intact.clone();
            bytes[offset] ^= 1 << (offset % 8);
            std::fs::write(&path, &bytes).expect("written");
            if let Ok((_, found)) = salvage::open(&path, true) {
                assert_eq!(found, state, "byte {offset}");
                continue;
            }
            rejected += 1;
            assert!(std::fs::read(&path).expect("read") == bytes, "byte {offset}: it was changed");
            let (_, found) = salvage::open(&path, false).expect("replaced");
            assert_eq!(found, State::default(), "byte {offset}");
        }
        assert!(rejected > 20, "{rejected} were rejected");
    }
}
