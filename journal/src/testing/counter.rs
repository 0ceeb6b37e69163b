//! A state machine that records every payload.

use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::types::machine::{ApplyError, Committed, Machine, SnapshotSource};

/// What a [`Counter`] has applied; clones share it.
#[derive(Clone, Debug, Default)]
pub struct Counts(Arc<Mutex<Vec<u64>>>);

impl Counts {
    /// Returns the numbers applied so far, in order.
    pub fn numbers(&self) -> Vec<u64> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Applies payloads that start with a little-endian `u64`, ignoring the rest. [`u64::MAX`] stands for an entry of a
/// newer version.
#[derive(Clone, Debug, Default)]
pub struct Counter(pub Counts);

impl Machine for Counter {
    fn apply(&mut self, entry: &Committed) -> Result<(), ApplyError> {
        let number = entry.payload.first_chunk().map(|bytes| u64::from_le_bytes(*bytes));
        match number.filter(|number| *number != u64::MAX) {
            Some(number) => {
                self.0.lock().push(number);
                Ok(())
            }
            None => Err(ApplyError("an entry of a newer version".into())),
        }
    }

    fn snapshot(&self) -> Box<dyn SnapshotSource> {
        Box::new(CapturedState(self.0.numbers()))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), ApplyError> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes).map_err(|error| ApplyError(error.to_string()))?;
        let numbers = bytes.as_chunks::<8>().0.iter().map(|chunk| u64::from_le_bytes(*chunk));
        *self.0.lock() = numbers.collect();
        Ok(())
    }
}

struct CapturedState(Vec<u64>);

impl SnapshotSource for CapturedState {
    fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        self.0.iter().try_for_each(|number| to.write_all(&number.to_le_bytes()))
    }
}
