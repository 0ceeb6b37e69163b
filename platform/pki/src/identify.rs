//! Decides whom a connection's client certificate authenticates.

use crate::certificate::{Leaf, Peer};
use crate::clock::Time;

/// A certificate whose key the client has proven to have.
#[derive(Clone, Debug)]
pub struct Presented {
    /// Its content.
    pub leaf: Leaf,
    /// Whether it was valid, and issued by a trusted CA, at the time of the handshake.
    pub is_trusted: bool,
}

impl Presented {
    /// Parses the certificate of a handshake.
    pub fn new(der: &[u8], is_trusted: bool) -> Option<Self> {
        Some(Self { leaf: Leaf::parse(der)?, is_trusted })
    }

    /// Returns the holder as far as an agent can know it, without the state.
    pub fn holder(&self, now: Time) -> Option<&Peer> {
        self.leaf.peer.as_ref().filter(|_| self.is_trusted && now <= self.leaf.expires)
    }
}
