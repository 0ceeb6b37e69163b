//! Remembers when containers were paused, because a check that fails then says nothing about them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

const RETENTION: Duration = Duration::from_secs(3600);

/// The end of the latest pause, by runtime directory.
static ENDS: Mutex<BTreeMap<PathBuf, Instant>> = Mutex::new(BTreeMap::new());

/// Makes the checks of a container repeat the failed attempts that begin before `end`.
pub fn excuse_until(directory: &Path, end: Instant) {
    let mut ends = ENDS.lock().unwrap_or_else(PoisonError::into_inner);
    ends.retain(|_, it| it.elapsed() < RETENTION);
    ends.insert(directory.to_owned(), end);
}

pub(super) fn is_excused(directory: &Path, began: Instant) -> bool {
    ENDS.lock()
        .unwrap_or_else(PoisonError::into_inner)
        .get(directory)
        .is_some_and(|end| began < *end)
}
