//! What the state retains of destroyed volumes that have had copies on several hosts.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use statemachine::Time;

/// The number of retained tombstones. The oldest is pruned first.
pub const TOMBSTONES_MAX: usize = 1000;

/// Marks the copies of destroyed volumes as outdated, whenever their hosts reconnect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tombstone {
    /// The encoded labels of their reservation.
    pub labels: Bytes,
    /// The host that had the valid copy. It is empty if none had.
    pub home: Arc<str>,
    /// When the destruction was requested.
    pub at: Time,
}
