//! The queue of services and jobs: where capacity is held, and what each entry waits for.
//!
//! The engine keeps the order in the leader's memory. The functions here depend only on the two states.

mod forecast;
mod hold;
mod listing;
mod losses;
mod order;
mod shares;

pub(crate) use hold::{Awaited, Proposal, Wait, eventual_copies, limit_hold, propose};
pub use listing::{Cause, Entry, Listing, list};
pub(crate) use order::waiting_since;
pub(crate) use shares::{Shares, Side, shared_total, used_by};
