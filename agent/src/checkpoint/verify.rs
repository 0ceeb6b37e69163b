//! Verifies the checkpoint's checksums at startup. redb checks them only after a crash, and an undetected bit flip
//! could relaunch a terminated task or cause a panic.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use redb::backends::InMemoryBackend;
use redb::{Database, DatabaseError, Error, ReadableDatabase, ReadableTable, StorageBackend};

use super::files::EVENTS;
use super::storage::Storage;
use super::watermark::noted;

/// Place in redb's header of the flags that say how the file was left.
const FLAGS: usize = 9;
const IS_SECOND_NEWEST: u8 = 1;
/// The newest write is known to be whole, as the one that closes a file is.
const IS_CLOSED: u8 = 4;
/// Place of what it says of the two newest writes.
const SLOTS: usize = 64;
const SLOT_BYTES: usize = 128;

/// Opens the checkpoint at `path` if all of it is as it was written.
pub(super) fn open(path: &Path) -> Result<(Database, Storage), Error> {
    let open = || {
        let storage = Storage::open(path)?;
        check(storage.read_all()?)?;
        Ok((Database::builder().create_with_backend(storage.clone())?, storage))
    };
    catch_unwind(AssertUnwindSafe(open))
        .unwrap_or_else(|panic| Err(Error::Corrupted(said(panic.as_ref()).to_owned())))
}

/// Has redb check a copy in memory, as if a crash had left the file, and sees that all is there that was written.
fn check(mut bytes: Vec<u8>) -> Result<(), Error> {
    if bytes.len() < SLOTS + 2 * SLOT_BYTES {
        // redb says itself what is wrong with it
        return Ok(());
    }
    if bytes[FLAGS] & IS_CLOSED != 0 {
        bytes[FLAGS] &= !IS_CLOSED;
        // or redb would go back to the write before without a word
        let [mut newest, mut older] = [SLOTS, SLOTS + SLOT_BYTES];
        if bytes[FLAGS] & IS_SECOND_NEWEST != 0 {
            (newest, older) = (older, newest);
        }
        bytes.copy_within(newest..newest + SLOT_BYTES, older);
    }
    let copy = InMemoryBackend::new();
    copy.set_len(bytes.len() as u64)?;
    copy.write(0, &bytes)?;
    let whole = Database::builder().create_with_backend(copy).map_err(|error| match error {
        DatabaseError::UpgradeRequired(_) => error.into(),
        _ => Error::Corrupted("page checksum mismatch".to_owned()),
    })?;
    if next(&whole).unwrap_or(0) < noted(&bytes) {
        return Err(Error::Corrupted("the latest committed write is corrupt".to_owned()));
    }
    Ok(())
}

/// The key of the event that comes next.
fn next(checkpoint: &Database) -> Result<u64, Error> {
    let events = checkpoint.begin_read()?.open_table(EVENTS)?;
    Ok(events.last()?.map_or(0, |(key, _)| key.value() + 1))
}

/// The words of a panic.
fn said(panic: &(dyn Any + Send)) -> &str {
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
    fn a_flipped_bit_never_changes_what_is_known() {
        check_flipped_bits(|database, path| {
            drop(database);
            std::fs::read(path)
        });
        // as a crash leaves the file
        check_flipped_bits(|_database, path| std::fs::read(path));
    }

    fn check_flipped_bits(leave: impl FnOnce(Database, &Path) -> io::Result<Vec<u8>>) {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("whole");
        let welcomed = |term| {
            let agent_id = "a".repeat(3000);
            Event::Welcomed { cluster_id: "c".to_owned(), agent_id, term }
        };
        make(&path, &[welcomed(0)]).expect("made");
        let (database, mut next) = (Database::open(&path).expect("opened"), 1);
        for term in 1..4 {
            write(&database, &mut next, &[welcomed(term)], &Size::default()).expect("written");
        }
        Watermark::open(&path).expect("opened").write(next);
        let whole = leave(database, &path).expect("read");
        let path = directory.path().join("copy");
        std::fs::write(&path, &whole).expect("written");
        let (_, state) = salvage::open(&path, true).expect("opened");
        let mut refused = 0;
        for place in (0..320).step_by(5).chain((320..whole.len()).step_by(613)) {
            let path = directory.path().join(place.to_string());
            let mut bytes = whole.clone();
            bytes[place] ^= 1 << (place % 8);
            std::fs::write(&path, &bytes).expect("written");
            if let Ok((_, found)) = salvage::open(&path, true) {
                assert_eq!(found, state, "byte {place}");
                continue;
            }
            refused += 1;
            assert!(std::fs::read(&path).expect("read") == bytes, "byte {place}: it was changed");
            let (_, found) = salvage::open(&path, false).expect("another one");
            assert_eq!(found, State::default(), "byte {place}");
        }
        assert!(refused > 20, "{refused} were refused");
    }
}
