//! Carries messages over HTTP/1.1: inbound connections on a daemon's port, and outbound links.

mod codec;
mod dialer;
mod inbound;
mod link;
mod omit;
mod sniff;
#[cfg(test)]
mod tests;

pub use codec::{Envelope, frame};
pub use dialer::{Dialer, LinkPermit, Origin};
pub use inbound::Inbound;
pub use link::Link;
pub use sniff::{Protocol, Replay, sniff};
