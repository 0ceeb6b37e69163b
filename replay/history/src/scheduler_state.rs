//! Replays the built-in scheduler's state.

use scheduler_core::State;

use crate::decoded::with_records;
use crate::journal::{Journal, JournalError};
use crate::snapshot::state_bytes;

impl Journal {
    /// Returns the built-in scheduler's state after the entry of a [`Past`](crate::Past), as release 0.2.0 has it.
    ///
    /// # Errors
    /// Fails if the journal cannot be read.
    pub fn scheduler_at(&self, index: u64) -> Result<scheduler::State, JournalError> {
        let view = scheduler::view::state(&scheduler_state(self, index)?);
        view.map_err(|source| JournalError::State { index, source })
    }
}

/// Returns the built-in scheduler's live state after an entry. It is no method of [`Journal`], because that would
/// make the live types part of the stable API.
pub fn scheduler_state(journal: &Journal, index: u64) -> Result<State, JournalError> {
    let (mut state, next) = match journal.reader.snapshot(index)? {
        Some(mut snapshot) => {
            let index = snapshot.index;
            let state = scheduler::stored::state_of_snapshot(&state_bytes(&mut snapshot)?);
            (state.map_err(|source| JournalError::State { index, source })?, index + 1)
        }
        None => (State::default(), journal.first()),
    };
    for entry in with_records(journal.decoded(next..=index)) {
        let (decoded, records) = entry?;
        state.apply_records(decoded.batch.at, &records);
    }
    Ok(state)
}
