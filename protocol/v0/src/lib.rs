//! The Mesos v0 (libprocess) protocol, shared by the master and the agent.
//!
//! Every party is an HTTP server with a [`Pid`]. A message is one POST whose response carries no
//! information; a reply is a new message over a [`Link`] to the sender's pid. [`scheduler`] and
//! [`executor`] translate between v0 messages and v1 calls and events, so that the daemons implement
//! each operation once. [`agent`] does the same for Apache Mesos agents and the agent RPC.

pub mod agent;
pub mod cram_md5;
pub mod executor;
pub mod messages;
pub mod scheduler;

mod log;
mod lossy;
mod pid;
#[cfg(test)]
mod tests;
mod transport;

pub use log::RejectionLog;
pub use pid::{Pid, PidError};
pub use transport::{
    Dialer, Envelope, Inbound, Link, LinkPermit, Origin, Protocol, Replay, frame, sniff,
};
