//! Serializes the creation of the repositories at one location.
//!
//! restic has no lock before a repository exists. Two `restic init` at once each store a key, of which only one decrypts the
//! configuration, so the repository may never open. A client that retries a slow request would cause that.

use std::collections::BTreeSet;
use std::sync::{Condvar, Mutex, PoisonError};

static LOCKED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
static UNLOCKED: Condvar = Condvar::new();

/// Excludes other threads from a location until it is dropped.
pub(super) struct LocationLock(String);

impl LocationLock {
    /// Blocks while another thread holds the location. An unresponsive location delays no other.
    pub(super) fn acquire(location: &str) -> Self {
        let mut locked = LOCKED.lock().unwrap_or_else(PoisonError::into_inner);
        while !locked.insert(location.to_owned()) {
            locked = UNLOCKED.wait(locked).unwrap_or_else(PoisonError::into_inner);
        }
        Self(location.to_owned())
    }
}

impl Drop for LocationLock {
    fn drop(&mut self) {
        LOCKED.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.0);
        UNLOCKED.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    use super::*;

    #[test]
    fn one_thread_at_a_time_holds_a_location_and_blocks_no_other() {
        let (_other, is_held) = (LocationLock::acquire("other"), AtomicBool::new(false));
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..50 {
                        let _lock = LocationLock::acquire("shared");
                        assert!(!is_held.swap(true, Ordering::SeqCst));
                        thread::yield_now();
                        is_held.store(false, Ordering::SeqCst);
                    }
                });
            }
        });
    }
}
