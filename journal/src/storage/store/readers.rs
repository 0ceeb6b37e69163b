//! Coordinates the writer with processes that copy the tail.

use std::fs::File;
use std::time::{Duration, Instant};

use redb::ReadTransaction;

use super::tail::Tail;

/// How long pages are preserved for a reader. A slower reader gets a torn copy, and detects that.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The file that readers lock while they copy the tail.
pub(crate) struct Readers {
    file: File,
    /// The transaction that preserves the pages being copied, and its start.
    copied: Option<(ReadTransaction, Instant)>,
}

impl Readers {
    pub(crate) fn new(file: File) -> Self {
        Self { file, copied: None }
    }

    /// Keeps readers from starting a copy during a write. For a copy in progress, it keeps the old pages from being
    /// overwritten.
    pub(super) fn hold_off(&mut self, tail: &Tail) -> WriteGuard<'_> {
        if self.file.try_lock_shared().is_ok() {
            self.copied = None;
            return WriteGuard(Some(&self.file));
        }
        if self.copied.as_ref().is_none_or(|(_, since)| since.elapsed() > TIMEOUT) {
            // If the pages cannot be preserved, the reader detects a torn copy.
            self.copied = tail.begin_read().ok().map(|kept| (kept, Instant::now()));
        }
        WriteGuard(None)
    }
}

/// Held while the tail is written, so that a reader waits for a pause between two transactions.
pub(super) struct WriteGuard<'a>(Option<&'a File>);

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        // If unlocking fails, the lock is released when the file is closed.
        let _ = self.0.map(File::unlock);
    }
}
