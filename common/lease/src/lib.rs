//! The lease that a container needs to write to volumes which can fail over.
//!
//! The *holder* is the agent that has the volumes. It numbers each request for a renewal, and notes the time at which it
//! made it. The leader or the *successor* grants the request by returning its number, and the lease then lasts for
//! [`DURATION_MS`] from the noted time. A delayed message therefore only shortens a lease, and no two hosts compare clocks.
//!
//! `docs/internals/decisions/volumes.md` has the safety argument.
#![forbid(unsafe_code)]

mod keeper;
mod message;
mod relays;
#[cfg(test)]
mod tests;

pub use keeper::{Duties, Keeper, Renewal, UNLIMITED};
pub use message::{Order, Orders, Peer, Report, Status};
pub use relays::{Relay, Relayed};

/// How long a grant lasts, from the request.
pub const DURATION_MS: u64 = 20_000;
/// The interval between a holder's requests.
pub const RENEWAL_MS: u64 = 2000;
/// How long after a grant its writer has certainly stopped. The margin covers the kill, and clocks that run at different rates.
pub const EXPIRY_MS: u64 = DURATION_MS + 3000;

/// Names the lease of a service's writers. Each stateful instance has its own.
pub fn name(service: &str, index: Option<u32>) -> String {
    index.map_or_else(|| service.to_owned(), |index| format!("{service}#{index}"))
}
