//! The keys that encrypt values before they enter the journal.
