//! The feed: a table that the leader replicates to every agent, and the reports that agents send back.
//!
//! The leader sends a snapshot and then changes. It keeps no queue: each message is the difference between the table
//! that an agent received last and the current one.

mod handle;
mod table;
#[cfg(test)]
mod tests;
mod view;

pub use handle::{Feed, REPORT_BYTES_MAX, Reports, TOPICS_MAX};
pub use table::{Json, Table};
pub use view::View;

/// The gRPC method. Each message in either direction is a `BytesValue` with JSON.
pub const METHOD: &str = "/mesolith.agents.Feed/Watch";
/// In a session response, holds the token with which the agent opens its feed. The agent repeats it in that request.
pub const TOKEN_HEADER: &str = "mesolith-feed-token";
/// The file in an agent's work directory that holds its latest [`View`].
pub const FILE: &str = "feed.json";
