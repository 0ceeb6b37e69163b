//! The typed channel between the leader and an agent: the gRPC service of `proto/channel.proto`.
//!
//! The *session* carries messages in one order. The *feed* replicates the latest state: the leader's configuration and
//! standing orders, and the agent's [`Reports`]. A [`Dialect`] encodes both for one peer, and only the module `compat`
//! knows the forms of older releases.
#![forbid(unsafe_code)]

mod compat;
mod convert;
mod dialect;
mod feed;
mod message;
mod proto;
mod reports;
pub mod rpc;
mod stored_view;
#[cfg(test)]
mod tests;

pub use dialect::Dialect;
pub use feed::Feed;
pub use message::{DecodeError, FromLeader, ToLeader, Update};
pub use reports::{Reports, Select};
