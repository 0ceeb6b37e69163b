//! A DNS server for UDP and TCP. A [`Handler`] answers each query or forwards it to [`Upstreams`].
//!
//! The server has one thread of its own, so a flood of queries cannot starve the rest of a daemon.

mod domain;
mod forward;
mod query;
mod server;
mod tcp;
#[cfg(test)]
mod tests;
mod udp;

pub use domain::Domain;
pub use forward::{Upstreams, parse_server};
pub use query::{Answer, Query, RecordKind, Response, Service};
pub use server::{Action, Handler, Listener, Server};
