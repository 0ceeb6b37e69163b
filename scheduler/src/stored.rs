//! Decodes the entries and snapshots of every release into the live types.

use scheduler_core::{Entry, Record, State};
use statemachine::DecodeError;

/// Decodes a journal entry. Fails on an event that this version does not know.
pub fn entry(bytes: &[u8]) -> Result<Entry, DecodeError> {
    Entry::decode(bytes)
}

/// Decodes only the scheduler's part of an entry.
pub fn records(bytes: &[u8]) -> Result<Vec<Record>, DecodeError> {
    Entry::scheduler_records(bytes)
}

/// Decodes the output of [`State::encode`].
pub fn state(bytes: &[u8]) -> Result<State, DecodeError> {
    State::decode(bytes)
}

/// Decodes the scheduler's part of the bytes that [`statemachine::State::decode`] takes.
pub fn state_of_snapshot(snapshot: &[u8]) -> Result<State, DecodeError> {
    State::of_snapshot(snapshot)
}
