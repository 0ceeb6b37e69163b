//! Coordinates the writer with processes that copy the tail.

use std::fs::File;
use std::time::{Duration, Instant};

use redb::ReadTransaction;

use super::tail::Tail;

/// How long what a reader copies is kept for it: one that hangs gets a torn copy, and finds out.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The file that is locked by whoever copies the tail.
pub(crate) struct Readers {
    file: File,
    /// What somebody copies, and since when.
    copied: Option<(ReadTransaction, Instant)>,
}

impl Readers {
    pub(crate) fn new(file: File) -> Self {
        Self { file, copied: None }
    }

    /// Lets nobody begin to copy the tail while it is written. Whoever copies it already gets it as it was:
    /// no page of that is written over meanwhile.
    pub(super) fn hold_off(&mut self, tail: &Tail) -> WriteGuard<'_> {
        if self.file.try_lock_shared().is_ok() {
            self.copied = None;
            return WriteGuard(Some(&self.file));
        }
        if self.copied.as_ref().is_none_or(|(_, since)| since.elapsed() > TIMEOUT) {
            // if it cannot be kept the copy may be torn, which is found out
            self.copied = tail.begin_read().ok().map(|kept| (kept, Instant::now()));
        }
        WriteGuard(None)
    }
}

/// Held while the tail is written, so that a reader waits for a pause between two transactions.
pub(super) struct WriteGuard<'a>(Option<&'a File>);

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        // a lock that cannot be let go of now goes with the file
        let _ = self.0.map(File::unlock);
    }
}
