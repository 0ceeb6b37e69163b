//! The stream that notifies a follower of new lines, from agents to a master and from there to a client.
//!
//! It has a [`SIGNAL`] at its start, and another whenever a selected log may have grown. The client then reads a page.

use std::time::Duration;

/// The agents' path for it, which takes a [`Request`](crate::read::Request).
pub const PATH: &str = "/logs/changes";
pub const SIGNAL: &[u8] = b"\n";
/// A stream ends after this time, so that one whose peer has vanished does not last.
pub const DURATION: Duration = Duration::from_secs(30);
/// How often a log that cannot be watched is signalled.
pub const POLL_INTERVAL: Duration = Duration::from_millis(500);
