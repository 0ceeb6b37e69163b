//! Replays the built-in scheduler's state.

use scheduler_core::State;

use crate::journal::{Journal, JournalError};
use crate::snapshot::state_bytes;

impl Journal {
    /// Returns the built-in scheduler's state after an entry.
    ///
    /// # Errors
    /// Fails if the journal cannot be read.
    pub fn scheduler_state(&self, index: u64) -> Result<State, JournalError> {
        let (mut state, next) = match self.reader.snapshot(index)? {
            Some(mut snapshot) => {
                let index = snapshot.index;
                let state = scheduler::stored::state_of_snapshot(&state_bytes(&mut snapshot)?);
                (state.map_err(|source| JournalError::State { index, source })?, index + 1)
            }
            None => (State::default(), self.first()),
        };
        for entry in self.decoded(next..=index).with_records() {
            let (decoded, records) = entry?;
            state.apply_records(decoded.batch.at, &records);
        }
        Ok(state)
    }
}
