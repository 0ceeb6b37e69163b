//! The connection state of a framework or agent.

use serde::{Deserialize, Serialize};

use super::id::Session;
use super::time::Time;

/// The connection of a framework or agent to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Connection {
    /// The peer is connected on this session.
    #[serde(rename = "c")]
    Connected(Session),
    /// The leader has changed and the peer has not reconnected yet. Until `until`, its offers remain valid, and
    /// launches are accepted and delivered when it reconnects.
    #[serde(rename = "w")]
    Awaited {
        /// The deadline for reconnecting.
        #[serde(rename = "u")]
        until: Time,
    },
    /// The peer's connection closed, or it did not reconnect in time.
    #[serde(rename = "d")]
    Disconnected {
        /// When a framework is removed, or an agent becomes unreachable.
        #[serde(rename = "u")]
        until: Time,
    },
}

impl Connection {
    /// Returns whether a stream to the leader is open.
    pub fn is_connected(self) -> bool {
        matches!(self, Self::Connected(_))
    }

    /// Returns whether the peer can have offers.
    pub fn is_active(self) -> bool {
        !matches!(self, Self::Disconnected { .. })
    }

    /// Returns the active deadline, if any.
    pub fn deadline(self) -> Option<Time> {
        match self {
            Self::Connected(_) => None,
            Self::Awaited { until } | Self::Disconnected { until } => Some(until),
        }
    }
}
