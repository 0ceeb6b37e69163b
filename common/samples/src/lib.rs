//! The history of CPU, memory, disk, OOM kills and requests of each instance. None of it enters the journal.
//!
//! An agent appends a [`frame::Frame`] to its [`store::Store`] every ten seconds. A master sends a [`table::Selection`] to
//! the agents, and adds their rows up in a [`table::Table`]. Times are milliseconds since the epoch.
#![forbid(unsafe_code)]

pub mod api;
pub mod frame;
pub mod recommendation;
mod segments;
pub mod store;
pub mod table;
#[cfg(test)]
mod tests;
