//! Entries, errors, configuration and the traits that users of the journal implement.

pub(crate) mod chain;
pub(crate) mod clock;
pub(crate) mod config;
pub(crate) mod entry;
pub(crate) mod error;
pub(crate) mod fault;
pub(crate) mod format;
pub(crate) mod gate;
pub(crate) mod lease;
pub(crate) mod machine;
pub(crate) mod member;
pub(crate) mod raft;
pub(crate) mod subject;
pub(crate) mod transport;
