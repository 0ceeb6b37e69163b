//! The typed channel between the leader and an agent: the gRPC service of `proto/channel.proto`.
//!
//! The *session* carries messages in one order. The *feed* replicates the latest state: the leader's configuration and
//! standing orders, and the agent's [`Reports`].
#![forbid(unsafe_code)]

mod clock;
pub mod codec;
mod convert;
mod feed;
mod message;
mod proto;
mod reports;
pub mod rpc;
mod stored;
#[cfg(test)]
mod tests;
mod view_file;

pub use clock::Clock;
pub use feed::Feed;
pub use message::{FromLeader, ToLeader, Update};
pub use reports::{Reports, Select};
