//! The runtime's end of an outgoing message stream.

use std::fmt::Debug;

/// A message in the stream to the leader.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "nearly all messages are status updates")]
pub enum Outbound {
    /// A message of `agents.proto`.
    Base(protocol::agents::from_agent::Message),
    Notice(task_orders::Notice),
}

/// A bounded stream to the master or to an executor, which closes when it is dropped.
///
/// The state machine only stores an outlet and passes it back in effects. The runtime calls its methods.
pub trait Outlet<T>: Debug + Send + Sync {
    /// Queues a message without blocking. Returns false if the stream is full or closed.
    fn try_send(&self, message: T) -> bool;

    /// Returns the number of messages that the receiver has not read yet.
    fn queued(&self) -> usize;

    /// Discards unread messages, because a newer stream replaces this one.
    fn supersede(&self) {}
}
