//! The messages of the channel, as the master and the agent use them.

use protocol::agents::{from_agent, to_agent};
use task_orders::{Notice, Order};

/// An agent's message in its session.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "nearly all messages are status updates")]
pub enum ToLeader {
    /// A message of `agents.proto`.
    Base(from_agent::Message),
    Notice(Notice),
    /// A message of a later release.
    Unknown,
}

/// The leader's message in a session.
#[derive(Clone, Debug, PartialEq)]
pub enum FromLeader {
    /// A message of `agents.proto`.
    Base(to_agent::Message),
    Order(Order),
    /// A heartbeat, or a message of a later release.
    Unknown,
}

/// The leader's message in a feed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Update {
    pub change: network::feed::Change,
    /// All current orders. With `None`, the agent keeps those that it has.
    pub volume_orders: Option<backup::orders::Orders>,
    /// The current orders about leases, if they have changed.
    pub lease_orders: Option<task_lease::Orders>,
}
