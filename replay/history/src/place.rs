//! Where an entry is in the journal.

/// An entry's position in the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// The entry's index.
    pub index: u64,
    /// The entry's term.
    pub term: u64,
    /// Whether the entry is known to be committed.
    pub committed: bool,
}
