//! The interface of the state machine to which committed entries are applied.

use std::io::{self, Read, Write};

use bytes::Bytes;

/// The state machine to which the journal applies committed entries. It never sees the journal's own entries (elections
/// and membership changes).
pub trait Machine: Send + 'static {
    /// Applies one committed entry. Called once per entry in order of `index`, on a dedicated thread.
    ///
    /// # Errors
    /// When the entry cannot be decoded, as with a kind from a newer version. The replica then stops and reports the
    /// error; it never skips an entry.
    fn apply(&mut self, entry: &Committed) -> Result<(), ApplyError>;

    /// Returns whether the state after this proposal is already computed, so that applying and publishing it cannot
    /// take long. Such entries may be applied on the thread that runs Raft.
    fn is_prepared(&self, _payload: &Bytes) -> bool {
        false
    }

    /// Publishes the state after a run of entries. A replica that is catching up applies many at once, and its
    /// intermediate states need not be visible.
    fn publish(&mut self) {}

    /// Captures the state as of the last applied entry. This must be cheap; the state is written later, on another
    /// thread.
    fn snapshot(&self) -> Box<dyn SnapshotSource>;

    /// Replaces the state with one that [`SnapshotSource::write`] wrote, on this or another replica.
    ///
    /// # Errors
    /// When the bytes are not such a state. The replica then rejects the snapshot.
    fn restore(&mut self, from: &mut dyn Read) -> Result<(), ApplyError>;
}

/// A state frozen at one index, ready to be written out.
pub trait SnapshotSource: Send + 'static {
    /// Writes the state; the journal frames and checksums it.
    ///
    /// # Errors
    /// Only those of `to`.
    fn write(&self, to: &mut dyn Write) -> io::Result<()>;
}

/// One committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Position in the journal, from 1. The journal's own entries also take positions.
    pub index: u64,
    /// Raft term in which it was proposed.
    pub term: u64,
    /// What was proposed, opaque to the journal.
    pub payload: Bytes,
}

/// Why an entry or a snapshot could not be applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ApplyError(pub String);
