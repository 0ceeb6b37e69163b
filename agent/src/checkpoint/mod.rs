//! The checkpoint: the agent's durable event log, stored in redb.
//!
//! ```text
//!  input ──▶ Event ──▶ apply(&mut State, &Event)          immediately, in memory
//!              └─────▶ writer thread ──▶ group commit ──▶ effects are executed
//! ```
//!
//! Nothing is sent to the master, a shim or an executor before the events that caused it are durable. The one
//! exception is the HTTP response to an executor's call: see [`pending`].

mod files;
pub(crate) mod log;
mod pending;
pub(crate) mod salvage;
mod storage;
#[cfg(test)]
mod tests;
mod verify;
mod watermark;
mod writer;

use std::path::Path;

use agent_core::state::State;
use agent_core::state::event::Event;

/// Creates a checkpoint with an initial state, atomically.
pub(crate) fn create(path: &Path, state: State) -> Result<(), log::CheckpointError> {
    files::make(path, &[Event::Compacted(Box::new(state))])
}
