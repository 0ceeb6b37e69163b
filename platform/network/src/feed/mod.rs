//! The feed: a table that the leader replicates to every agent, and the reports that agents send back.
//!
//! The leader sends a snapshot and then changes. It keeps no queue: each message is the difference between the table
//! that an agent received last and the current one. The crate `agent-channel` carries the messages.

mod file;
mod reporter;
mod table;
#[cfg(test)]
mod tests;
mod view;

pub use reporter::Reporter;
pub use table::{Json, Table};
pub use view::{Change, View};

/// The file in an agent's work directory that holds its latest [`View`].
pub const FILE: &str = "feed.json";
